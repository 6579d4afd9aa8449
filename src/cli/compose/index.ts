export { readComposeFile } from "./compose-file.ts";
