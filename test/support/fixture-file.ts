import { readFileSync } from "node:fs";
import path from "node:path";

export function repositoryDir(): string {
  return path.join(import.meta.dirname, "../..");
}

/** Reads a text file under test/fixtures. */
export function readFixture(name: string): string {
  return readFileSync(path.join(repositoryDir(), "test/fixtures", name), "utf8");
}
