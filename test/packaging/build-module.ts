import { join } from "node:path";
import { repositoryDir } from "../support/fixture-file.ts";

/** Loads a module from packaging/build. These are plain JavaScript, so they have no types. */
export function buildModule(name: string) {
  return import(join(repositoryDir(), "packaging/build", `${name}.mjs`));
}
