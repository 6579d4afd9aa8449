import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { fakeService, sampleImage } from "../api/fake-service.ts";
import { withDir, withServer } from "../api/http-fixture.ts";
import { installClient } from "./client-installation.ts";
import { withFakeSsh } from "./ssh/fake-ssh.ts";
import { WeftProcess } from "./weft-program.ts";

test("the CLI can control a remote daemon over SSH without any native modules installed", () => {
  const archives: string[] = [];
  const { service } = fakeService({
    importImage: async ({ Path }) => {
      archives.push(readFileSync(Path, "utf8"));
      return sampleImage;
    },
  });
  return withServer(service, ({ socketPath }) =>
    withFakeSsh("", async ({ env, dir }) => {
      const program = installClient(path.join(dir, "client"));
      const weft = (host: string, line: string) =>
        new WeftProcess(host, line.split(" "), { cwd: dir, env, program }).end();
      writeFileSync(path.join(dir, "box.tar"), "the laptop's file");
      assert.equal(
        (await weft(`ssh://east${socketPath}`, "image import box.tar box")).stdout,
        `${sampleImage.Id}\n`,
      );
      assert.deepEqual(archives, ["the laptop's file"]);
      assert.match(
        (await weft(socketPath, "store check")).stderr,
        /^weft: this command requires a module that is not installed\. .*'(koffi|lmdb)'/,
      );

      // Only the daemon-side lazy chunks may depend on native modules.
      const bundle = path.dirname(program);
      const parts =
        readFileSync(path.join(bundle, "program.cjs"), "utf8").match(/(?<=require\("\.\/)[^"]+/g) ?? [];
      const failing: string[] = [];
      for (const part of new Set([...parts, "client.js"]))
        await import(path.join(bundle, part)).catch(() => failing.push(part));
      assert.deepEqual(failing.sort(), ["container-streams.cjs", "daemon.cjs", "kernel.cjs", "lab.cjs"]);
    }),
  );
});

test("refuses host commands if the installer marked the installation as client-only", () =>
  withDir(async (dir) => {
    const program = installClient(dir);
    writeFileSync(path.join(dir, "client-only"), "");
    const errorOf = async (line: string) =>
      (await new WeftProcess(`${dir}/no.sock`, line.split(" "), { cwd: dir, program }).end()).stderr;
    assert.match(await errorOf("ps"), /has no daemon\. To manage a remote host/);
    for (const line of [`store check --root ${dir}/root`, "lab ps"])
      assert.match(
        await errorOf(line),
        /^weft: weft [a-z ]+ is not available in a client-only installation\./,
      );
  }));
