import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, chownSync, globSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { codeCachePath, loadBundle } from "../../src/cli/code-cache.ts";
import { fakeService } from "../api/fake-service.ts";
import { withDir, withServer } from "../api/http-fixture.ts";
import { WeftProcess, weftProgram } from "./weft-program.ts";

/** Runs the CLI, and reports on stderr how it loads each file. */
const tracer = `
  const report = (how, file) => console.error("load", how, require("node:path").basename(file));
  const vm = require("node:vm");
  vm.Script = class extends vm.Script {
    constructor(source, options) {
      super(source, options);
      report(this.cachedDataRejected === false ? "cached" : "uncached", options.filename);
    }
  };
  require("node:module").registerHooks({
    load(url, context, next) {
      if (url.startsWith("file:")) report("uncached", url);
      return next(url, context);
    },
  });
  require(${JSON.stringify(weftProgram)});`;

test("everyday commands load only cached code, apart from the launcher", () =>
  withServer(fakeService().service, ({ socketPath }) =>
    withDir(async (cwd) => {
      const program = join(cwd, "tracer.cjs");
      writeFileSync(program, tracer);
      writeFileSync(join(cwd, "compose.yaml"), "services: { web: { image: nginx } }");
      for (const [line, ...parts] of [
        ["ps"],
        ["status"],
        ["service ls"],
        ["service ps web"],
        ["service logs web"],
        ["service update --detach --image nginx web", "ship-images"],
        ["stack config shop", "compose"],
        ["stack deploy --dry-run shop", "compose", "ship-images"],
        ["stack deploy shop", "compose", "ship-images"],
        ["stack ls --filter name=shop", "api-checks"],
      ]) {
        const { stderr } = await new WeftProcess(socketPath, line.split(" "), { cwd, program }).end();
        const loaded = (how: string) => stderr.match(new RegExp(`(?<=^load ${how} ).*`, "gm")) ?? [];
        const message = `weft ${line}: ${stderr}`;
        assert.deepEqual(loaded("uncached"), ["main.cjs"], message);
        for (const name of ["program", ...parts])
          assert.ok(loaded("cached").includes(`${name}.cjs`), message);
      }
    }),
  ));

test("V8 accepts the code caches produced by the build", () => {
  // Use a child process: V8 rejects a cache built with different flags, and the test runner sets some.
  const loader = JSON.stringify(new URL("../../src/cli/code-cache.ts", import.meta.url));
  const script = `import(${loader}).then(({ loadBundle }) => console.log(loadBundle(process.argv[1]).script.cachedDataRejected))`;
  for (const name of globSync("*.cjs", { cwd: dirname(weftProgram), exclude: ["main.cjs"] })) {
    const args = ["-e", script, join(dirname(weftProgram), name)];
    assert.equal(execFileSync(process.execPath, args, { encoding: "utf8", env: {} }), "false\n", name);
  }
});

test("loads a bundle when the code cache is missing or corrupt", (t) => {
  const dir = mkdtempSync(join(tmpdir(), "weft-code-cache-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const bundle = join(dir, "bundle.cjs");
  const source =
    'module.exports = [require("node:path").basename(__filename), require("node:path")] // the end';
  writeFileSync(bundle, source);
  for (const cache of [undefined, "", "damaged"]) {
    if (cache !== undefined) writeFileSync(codeCachePath(bundle), cache);
    const [name, path] = loadBundle<[string, { readonly sep: string }]>(bundle).exports;
    assert.deepEqual([name, path.sep], ["bundle.cjs", "/"]);
  }
});

test("runs a bundle once, however often it is imported", (t) => {
  const dir = mkdtempSync(join(tmpdir(), "weft-code-cache-"));
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(join(dir, "outer.cjs"), 'module.exports = () => require("./inner.cjs")');
  writeFileSync(join(dir, "inner.cjs"), 'module.exports = { name: "inner" }');
  const load = loadBundle<() => unknown>(join(dir, "outer.cjs")).exports;
  assert.deepEqual(load(), { name: "inner" });
  assert.equal(load(), load());
});

test("caches an imported bundle only in an npm installation that belongs to root", (t) => {
  const parent = mkdtempSync(join(tmpdir(), "weft-code-cache-"));
  t.after(() => rmSync(parent, { recursive: true }));
  for (const [name, owner, mode, isCached] of [
    ["node_modules/weft", 0, 0o755, true],
    ["node_modules/of-user", 1000, 0o755, false],
    ["node_modules/shared", 0, 0o775, false],
    ["lib/weft", 0, 0o755, false],
  ] as const) {
    const dir = join(parent, name);
    mkdirSync(dir, { recursive: true });
    chownSync(dir, owner, 0);
    chmodSync(dir, mode);
    writeFileSync(join(dir, "outer.cjs"), 'module.exports = require("./inner.cjs")');
    writeFileSync(join(dir, "inner.cjs"), "module.exports = 1");
    assert.equal(loadBundle(join(dir, "outer.cjs")).exports, 1);
    assert.equal(loadBundle(join(dir, "inner.cjs")).script.cachedDataRejected === false, isCached, name);
  }
});
