// Runs the tests from source, after installing the tools and building the bundle if they need them:
//  npm test                  the quick suite (a few minutes)
//  npm run test:coverage     the quick suite and the integration group, with line coverage per directory
//  npm run test:full         all tests
//  npm run test:full -- --group cluster,host   only these groups from test/ci-groups.ts
//  npm test -- dns ipam      only files whose path contains one of these strings
//  npm test -- --watch dns   the same, again after every change
//  npm test -- --update scenarios   regenerate the scenario files; review the diff
//  npm run test:vm           files that declare kernel requirements, in a VM with Debian's kernel
//  npm run test:vm -- dns    matching files, in the VM
//  npm run test:vm -- --all  all files that touch the kernel, in the VM; accepts path filters too
//  --debian 11,12,13         run the VM once with the kernel of each Debian release (default: 12)
//  --limit MINUTES           timeout for the VM
// NAME.full.test.ts files are slow or need large Debian packages, so `npm test` skips them by default.
// A file can declare the kernel features it needs (test/support/needs-kernel.ts). If the host is missing one,
// `test:full` runs that file in the VM. If the VM is missing it too, the file fails rather than skips.
import { readFileSync } from "node:fs";
import { enableCompileCache } from "node:module";
import { join } from "node:path";
import { parseArgs } from "node:util";

// Stripping types takes most of a test's startup time. Node caches the result for each file's contents.
process.env.NODE_COMPILE_CACHE ??= join(import.meta.dirname, "../dist/compile-cache");
enableCompileCache();

const { values: options, positionals: filters } = parseOptions();

if (options.help) process.exitCode = help();
else if (options.watch) await (await import("./test/watch.mjs")).runOnEveryChange(run);
else process.exitCode = await run();

async function run() {
  try {
    if (options.vm && options.update)
      throw new Error(
        "cannot use --update in a VM because file changes are discarded. Use it with npm test instead",
      );
    const { runTests } = await import("./test/run.mjs");
    return await runTests(options, filters);
  } catch (error) {
    console.error(error instanceof Error ? error.message : error);
    return 1;
  }
}

function parseOptions() {
  try {
    return parseArgs({
      allowPositionals: true,
      options: {
        full: { type: "boolean", default: false },
        coverage: { type: "boolean", default: false },
        group: { type: "string" },
        vm: { type: "boolean", default: false },
        all: { type: "boolean", default: false },
        update: { type: "boolean", default: false },
        // Without `--`, npm turns --watch into a variable.
        watch: { type: "boolean", default: process.env.npm_config_watch === "true" },
        debian: { type: "string", default: "12" },
        limit: { type: "string" },
        help: { type: "boolean", short: "h", default: false },
      },
    });
  } catch (error) {
    console.error(`${error.message}\n`);
    return { values: { help: true, wrong: true }, positionals: [] };
  }
}

/** Prints this file's header comment as the help text. */
function help() {
  const lines = readFileSync(new URL(import.meta.url), "utf8").split("\n");
  const text = lines.slice(
    0,
    lines.findIndex((line) => !line.startsWith("//")),
  );
  console.log(text.map((line) => line.slice(3)).join("\n"));
  return options.wrong === true ? 2 : 0;
}
