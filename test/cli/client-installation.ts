import { cpSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import path from "node:path";
import { builtFile } from "../support/build.ts";
import { repositoryDir } from "../support/fixture-file.ts";

/** Installs weft without koffi and lmdb, like `npm install --omit=optional`. Returns the CLI path. */
export function installClient(dir: string): string {
  const from = (file: string) => path.join(repositoryDir(), file);
  const filter = (file: string) => !/\.(map|cache)$/.test(file);
  cpSync(builtFile("bundle"), path.join(dir, "dist/bundle"), { recursive: true, filter });
  cpSync(from("package.json"), path.join(dir, "package.json"));
  mkdirSync(path.join(dir, "node_modules"));
  for (const name of Object.keys(JSON.parse(readFileSync(from("package.json"), "utf8")).dependencies))
    symlinkSync(from(`node_modules/${name}`), path.join(dir, "node_modules", name));
  return path.join(dir, "dist/bundle/main.cjs");
}
