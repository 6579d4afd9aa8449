import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { entryPoint, isOlder, localPackage, packageFile } from "../../../src/cli/node-add/weft-package.ts";
import { withDir } from "../../api/http-fixture.ts";
import { weftProgram } from "../weft-program.ts";

test("orders versions by semver", () => {
  const versions = ["0.9.0", "0.10.0-rc.2", "0.10.0-rc.10", "0.10.0", "1.0.0"];
  for (const [i, a] of versions.entries())
    for (const [j, b] of versions.entries()) assert.equal(isOlder(a, b), i < j, `${a} ${b}`);
});

test("parses the version and architecture from a package filename when present", () =>
  withDir(async (dir) => {
    const read = (name: string) => {
      writeFileSync(path.join(dir, name), "");
      const { format, version, architecture } = packageFile(path.join(dir, name));
      return [format, version, architecture];
    };
    assert.deepEqual(read("weft_0.2.0_arm64.deb"), ["deb", "0.2.0", "arm64"]);
    assert.deepEqual(read("weft-1.0.0-rc.1-linux-amd64.tar.xz"), ["tar.xz", "1.0.0-rc.1", "amd64"]);
    assert.deepEqual(read("new.deb"), ["deb", undefined, undefined]);
    assert.throws(() => read("weft.tgz"), /expected a weft .deb or .tar.xz/);
    assert.throws(() => packageFile("/no/weft.deb"), /file \/no\/weft\.deb not found/);
  }));

test("builds a tarball from an installed copy of weft but not from a source checkout", () =>
  withDir(async (dir) => {
    assert.equal(localPackage(weftProgram), undefined);
    mkdirSync(path.dirname(dir + entryPoint), { recursive: true });
    for (const file of [entryPoint, "/usr/lib/other"]) writeFileSync(dir + file, "");
    const input = await buffer(localPackage(dir + entryPoint)?.read() ?? assert.fail());
    const files = execFileSync("tar", ["-tz"], { input, encoding: "utf8" }).match(/^.*[^/\n]$/gm);
    assert.deepEqual(files, [`.${entryPoint}`]);
  }));
