export { readComposeFiles, type Translation } from "./compose-file.ts";
export type { ProjectOptions } from "./project.ts";
