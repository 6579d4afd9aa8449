import { join } from "node:path";
import { repositoryDir } from "./fixture-file.ts";

/**
 * Returns the path of a file in dist. `npm test` builds weft before it runs a test that imports this module,
 * directly or through a fixture.
 */
export function builtFile(name: string): string {
  return join(repositoryDir(), "dist", name);
}
