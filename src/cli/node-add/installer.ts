import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { shellQuote } from "../../core/index.ts";

/** Returns a shell command that contains all of install.sh and runs it with `args`. */
export function installerCommand(args: readonly string[]): string {
  const root = dirname(createRequire(import.meta.url).resolve("weft/package.json"));
  const script = readFileSync(join(root, "dist/bundle/install.sh"), "utf8");
  return `printf %s ${shellQuote(script)} | sh -s -- ${args.map(shellQuote).join(" ")}`;
}
