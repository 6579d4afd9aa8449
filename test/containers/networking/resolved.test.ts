import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { hasLocalSocket, registerDomain } from "../../../src/containers/networking/resolved.ts";

test("hasLocalSocket() is not fooled by a plain file or a forged /proc/net/unix line", async (t) => {
  const dir = mkdtempSync(`${tmpdir()}/weft-resolved-`);
  t.after(() => rmSync(dir, { recursive: true }));
  for (const name of [`${dir}/real`, `\0x ${dir}/forged\n`]) {
    const server = createServer().listen(name);
    t.after(() => server.close());
    await once(server, "listening");
  }
  writeFileSync(`${dir}/foreign`, "");
  assert.deepEqual(
    ["real", "forged", "foreign"].filter((name) => hasLocalSocket(`${dir}/${name}`)),
    ["real"],
  );
});

test("re-registers with systemd-resolved if the DNS server or domain setting is missing", async () => {
  for (const [status, lastCall] of [
    ["127.0.0.77:153 ~weft.internal", "status"],
    ["127.0.0.77:153", "dns"],
    ["~weft.internal", "dns"],
  ] as const) {
    const calls: string[] = [];
    const resolvectl = async (verb = "") => {
      calls.push(verb);
      return status;
    };
    await registerDomain({ isRunning: () => true, resolvectl });
    assert.equal(calls.at(-1), lastCall, status);
  }
});
