import { cpSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import path from "node:path";
import { repositoryFolder } from "../fixture-file.ts";

/** Installs weft without koffi and lmdb, like `npm install --omit=optional`. Returns the CLI path. */
export function installClient(folder: string): string {
  const from = (file: string) => path.join(repositoryFolder(), file);
  const filter = (file: string) => !/\.(map|cache)$/.test(file);
  cpSync(from("dist/bundle"), path.join(folder, "dist/bundle"), { recursive: true, filter });
  cpSync(from("package.json"), path.join(folder, "package.json"));
  mkdirSync(path.join(folder, "node_modules"));
  for (const name of Object.keys(JSON.parse(readFileSync(from("package.json"), "utf8")).dependencies))
    symlinkSync(from(`node_modules/${name}`), path.join(folder, "node_modules", name));
  return path.join(folder, "dist/bundle/main.cjs");
}
