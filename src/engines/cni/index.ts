export { cni } from "./cni.ts";
