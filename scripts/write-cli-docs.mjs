// Generates the command reference in docs/reference/cli.md from each command's --help output. --check verifies
// it instead.
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { writeOrCheck } from "./generated-file.mjs";

const page = new URL("../docs/reference/cli.md", import.meta.url);
const program = new URL("../dist/bundle/main.cjs", import.meta.url).pathname;
const marker = "<!-- What follows is made by `npm run generate cli-docs`. -->\n";

const helps = new Map();

const written = readFileSync(page, "utf8");
const prose = written.slice(0, written.indexOf(marker) + marker.length);
const text = `${prose}\n${commandsBelow([]).map(section).join("\n")}`;
writeOrCheck("cli-docs", "docs/reference/cli.md", text);

function section(path) {
  const help = helpOf(path).replace(/^Usage: .*\n\n/, "");
  const usage = /^Usage: (.*)$/m.exec(helpOf(path))?.[1];
  return `### weft ${path.join(" ")}\n\n\`\`\`text\n${usage}\n\n${help.trimEnd()}\n\`\`\`\n`;
}

/** Returns the paths of all leaf commands under `path`, in help order. */
function commandsBelow(path) {
  if (path[0] === "container") return [path]; // its subcommands repeat the top-level commands
  const names = [...helpOf(path).matchAll(/^ {2}([a-z][a-z-]*)(?:\|[a-z]+)?(?= {2,}| [<[])/gm)].map(
    (match) => match[1],
  );
  const commands = path.length > 0 && !/^Commands:$/m.test(helpOf(path)) ? [] : names;
  const below = commands.filter((name) => name !== "help").map((name) => [...path, name]);
  return path.length > 0 && below.length === 0 ? [path] : below.flatMap(commandsBelow);
}

/** Memoized, because each help text is needed several times and requires spawning the CLI. */
function helpOf(path) {
  const key = path.join(" ");
  if (!helps.has(key)) helps.set(key, runHelp(path));
  return helps.get(key);
}

function runHelp(path) {
  return execFileSync(process.execPath, [program, ...path, "--help"], {
    encoding: "utf8",
    env: { COLUMNS: "80" },
  });
}
