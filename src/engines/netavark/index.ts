export { netavark } from "./netavark.ts";
