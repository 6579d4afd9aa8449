import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, readlinkSync, statSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { renewBindMount } from "../../../src/linux/kernel/index.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

test("replaces a bind-mounted socket in a running container and leaves other mounts alone", async (t) => {
  const dir = temporaryDir(t);
  const at = (name: string) => join(dir, name);
  for (const name of ["old", "new"]) {
    const server = createServer().listen(at(name));
    await once(server, "listening");
    t.after(() => server.close());
  }
  for (const name of ["socket", "hidden"]) writeFileSync(at(name), "");
  const script = "mount --bind old socket; mount --bind /dev/null hidden; echo ready; exec cat";
  const container = spawn("unshare", ["--mount", "sh", "-ec", script], { cwd: dir });
  t.after(() => container.kill());
  await once(container.stdout, "data");
  const pid = container.pid ?? assert.fail();
  const inside = (name: string) => statSync(`/proc/${pid}/root${at(name)}`);
  const context = () => [process.cwd(), readlinkSync("/proc/thread-self/ns/mnt")];
  const before = context();

  for (const name of ["socket", "hidden"]) renewBindMount(pid, at("new"), at(name));
  assert.deepEqual(
    [inside("socket").ino, inside("hidden").isCharacterDevice(), statSync(at("socket")).isFile(), context()],
    [statSync(at("new")).ino, true, true, before],
  );
  assert.throws(() => chmodSync(`/proc/${pid}/root${at("socket")}`, 0), /EROFS/);
  assert.throws(() => renewBindMount(pid, at("new"), at("missing")), /ENOENT/);
  container.kill();
  await once(container, "exit");
  renewBindMount(pid, at("new"), at("socket"));
});
