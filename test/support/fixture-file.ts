import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";

/** Returns the repository root. Tests run from dist, but fixtures stay in the source tree. */
export function repositoryDir(): string {
  let dir = path.dirname(fileURLToPath(import.meta.url));
  for (;;) {
    const file = path.join(dir, "package.json");
    if (existsSync(file)) {
      const { name } = JSON.parse(readFileSync(file, "utf8")) as { name?: unknown }; // npm's format
      if (name === "weft") return dir;
    }
    const parent = path.dirname(dir);
    if (parent === dir) throw new Error("cannot find weft's package.json in any parent directory");
    dir = parent;
  }
}

/** Reads a text file under test/fixtures. */
export function readFixture(name: string): string {
  return readFileSync(path.join(repositoryDir(), "test/fixtures", name), "utf8");
}
