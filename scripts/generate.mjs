// Updates or checks the generated files that are committed to the repository.
import { spawnSync } from "node:child_process";
import { parseArgs } from "node:util";

// Setup steps. Each runs at most once, however many generators list it.
const build = { command: "node scripts/build.mjs" };
const needRoot = { command: "node scripts/need-root.mjs" };
const installTools = { command: "node scripts/install-test-tools.mjs" };
const installAllTools = { command: "node scripts/install-test-tools.mjs full" };

const write = (name) => ({ command: `node scripts/write-${name}.mjs`, isGenerator: true });

/**
 * Generators run in this order. `openapi` is first because it writes source code that the build needs. Those
 * with `needs` run only if they are named.
 */
const generators = [
  {
    name: "openapi",
    output: "docs/reference/openapi.json and src/api/client/weft-client.ts",
    steps: [write("openapi"), write("client")],
  },
  { name: "errors", output: "docs/reference/errors.md", steps: [write("errors")] },
  { name: "cli-docs", output: "docs/reference/cli.md", steps: [build, write("cli-docs")] },
  {
    name: "config-docs",
    output: "docs/reference/daemon.md and the configuration and policy schemas",
    steps: [write("config-docs")],
  },
  { name: "chart", output: "docs/images/performance.svg", steps: [write("chart")] },
  {
    name: "packet-path",
    output: "docs/internals/packet-path.md",
    needs: "root",
    steps: [needRoot, installTools, build, write("packet-path")],
  },
  {
    name: "routing-mesh",
    output: "docs/internals/routing-mesh.md",
    needs: "root",
    steps: [needRoot, installTools, build, write("routing-mesh")],
  },
  {
    name: "screenshot",
    output: "docs/images/map.png",
    needs: "root and Chromium",
    variesBetweenRuns: true,
    steps: [needRoot, installAllTools, build, write("screenshot")],
  },
];

const usage = `Usage: npm run generate -- [NAME...] [--check]

Updates generated files. Without a name, runs every generator that doesn't need root.

  --check       Fail if a file is out of date, instead of updating it

${generators.map(({ name, output, needs }) => `  ${name.padEnd(14)}${output}${needs ? ` (needs ${needs})` : ""}`).join("\n")}`;

try {
  main();
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}

function main() {
  const { values: options, positionals: names } = parseArgs({
    allowPositionals: true,
    options: {
      // Without `--`, npm turns --check into a variable. Ignoring it would overwrite the files.
      check: { type: "boolean", default: process.env.npm_config_check === "true" },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (options.help) return console.log(usage);

  const selected = select(names);
  const varying = selected.find(({ variesBetweenRuns }) => variesBetweenRuns);
  if (options.check && varying)
    throw new Error(`cannot use --check with ${varying.name}: its output differs on every run`);

  for (const { command, isGenerator } of new Set(selected.flatMap(({ steps }) => steps))) {
    const isCheck = isGenerator && options.check;
    if (succeeds(isCheck ? `${command} --check` : command)) continue;
    if (!isCheck) throw new Error(`${command} failed`);
    process.exitCode = 1; // continue, to report every outdated file
  }

  if (process.exitCode === undefined)
    console.log(
      `${options.check ? "Up to date" : "Generated"}: ${selected.map(({ name }) => name).join(", ")}`,
    );
  if (names.length === 0)
    for (const { name, needs } of generators.filter(({ needs }) => needs))
      console.log(`Skipped ${name}, which needs ${needs}. To update it, run: npm run generate ${name}`);
}

function select(names) {
  if (names.length === 0) return generators.filter(({ needs }) => !needs);
  const known = generators.map(({ name }) => name);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw new Error(
      `unknown generator "${unknown}": must be one of ${known.join(", ")}. For details, run: npm run generate -- --help`,
    );
  return generators.filter(({ name }) => names.includes(name));
}

function succeeds(command) {
  return (
    spawnSync(command, { shell: true, stdio: "inherit", cwd: new URL("..", import.meta.url) }).status === 0
  );
}
