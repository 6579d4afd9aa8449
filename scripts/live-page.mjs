import { readFileSync, writeFileSync } from "node:fs";

/** Writes docs/internals/NAME.md. With --check, fails on the first line that differs instead. */
export function writeLivePage(name, text) {
  const file = new URL(`../docs/internals/${name}.md`, import.meta.url);
  if (!process.argv.includes("--check")) return writeFileSync(file, text);
  const lines = text.split("\n");
  const written = readFileSync(file, "utf8").split("\n");
  const at = lines.findIndex((line, index) => line !== written[index]);
  if (at < 0 && lines.length === written.length) return;
  const line = at < 0 ? lines.length : at;
  console.error(
    `docs/internals/${name}.md does not match the output on this host. Run npm run ${name}. Line ${line + 1} is\n` +
      `  ${written[line]}\nbut should be\n  ${lines[line]}`,
  );
  process.exit(1);
}
