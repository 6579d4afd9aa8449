import { existsSync, readFileSync, writeFileSync } from "node:fs";

/**
 * Writes `text` to `path`, which is relative to the repository. With --check, reports the first line that
 * differs instead, and sets the exit code. `generator` is its name in generate.mjs.
 */
export function writeOrCheck(generator, path, text) {
  const file = new URL(`../${path}`, import.meta.url);
  if (!process.argv.includes("--check")) return writeFileSync(file, text);
  const written = existsSync(file) ? readFileSync(file, "utf8") : "";
  if (written === text) return;
  const [expected, actual] = [text.split("\n"), written.split("\n")];
  let line = 0;
  while (expected[line] === actual[line]) line++;
  const [is, shouldBe] = [actual, expected].map((lines) => lines[line] ?? "(end of file)");
  console.error(
    `${path} is out of date. Line ${line + 1} is\n  ${is}\nbut should be\n  ${shouldBe}\n` +
      `To update it, run: npm run generate ${generator}`,
  );
  process.exitCode = 1;
}
