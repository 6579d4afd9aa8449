import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { builtFile } from "../support/build.ts";
import { weftProgram } from "./weft-program.ts";

for (const bundle of ["program.cjs", "plugins.cjs"])
  test(`${bundle} excludes slow-loading libraries and API server code`, () => {
    const map = readFileSync(builtFile(`bundle/${bundle}.map`), "utf8");
    const sources: readonly string[] = JSON.parse(map).sources; // a source map lists the bundled files
    assert.ok(sources.some((file) => file.endsWith("weft-client.ts")));
    assert.deepEqual(
      sources.filter((file) =>
        /node_modules\/(zod|hono|age-encryption|croner)\/|src\/api\/(http|schema)\//.test(file),
      ),
      [],
    );
  });

test("--env-file is handled by weft, not intercepted by Node", () => {
  const { stderr } = spawnSync(weftProgram, ["stack", "config", "--env-file", "/no/file"], {
    encoding: "utf8",
  });
  assert.match(stderr, /^weft: cannot read \/no\/file/);
});

test("weft --version doesn't load unneeded Node modules", () => {
  const listLoaded = 'process.on("exit", () => console.log(process.moduleLoadList.join("\\n")))';
  const script = `${listLoaded}; process.argv = ["", "", "--version"]; require(${JSON.stringify(weftProgram)})`;
  const loaded = execFileSync(process.execPath, ["-e", script], { encoding: "utf8", env: {} });
  assert.match(loaded, /^weft version \d.*^NativeModule http$/ms);
  assert.doesNotMatch(loaded, /^NativeModule (fs\/promises|crypto|tls|zlib|readline)$/m);
  assert.doesNotMatch(
    readFileSync(join(dirname(weftProgram), "program.cjs"), "utf8"),
    /weft\/package\.json"\)\.version/,
  );
});
