import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import type { Id } from "../../../src/core/index.ts";
import { mountPrivateDir, unmountPrivateDir } from "../../../src/linux/kernel/index.ts";
import { SecretFiles } from "../../../src/services/secrets/index.ts";

const [task, secret] = ["a", "b"].map((digit) => digit.repeat(64)) as [Id, Id]; // hexadecimal digits

test("mounts a task's secrets read-only from memory that is never swapped", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "weft-secrets-"));
  mountPrivateDir(join(root, "run"));
  t.after(() => {
    unmountPrivateDir(join(root, "run"));
    rmSync(root, { recursive: true });
  });
  const files = new SecretFiles(root);
  assert.deepEqual(
    [await files.write(task, [], assert.fail), files.tasks(), existsSync(join(root, "run/secrets"))],
    [[], [], false],
  );
  const file = { secret, target: "/key", uid: 7, gid: 8, mode: 0o550 };
  await assert.rejects(files.write(task, [file], () => Promise.reject(new Error("no manager"))));
  const [{ Source, Target, ReadOnly } = assert.fail()] = await files.write(task, [file], async () =>
    Buffer.from("hush"),
  );
  const { uid, gid, mode } = statSync(Source);
  assert.deepEqual(
    [readFileSync(Source, "utf8"), Target, ReadOnly, uid, gid, mode & 0o777],
    ["hush", "/key", true, 7, 8, 0o550],
  );
  assert.equal(statSync(dirname(Source)).mode & 0o777, 0o700);
  const mounts = readFileSync("/proc/self/mounts", "utf8")
    .split("\n")
    .filter((line) => line.includes(`${root}/run/secrets`));
  assert.match(mounts.join("\n"), /^weft \S+ ramfs rw,nosuid,nodev,(?!.*noexec).*$/);

  const writeBundle = (Path: string) =>
    files.write(task, [{ ...file, isBundle: true }], async () =>
      Buffer.from(
        JSON.stringify([
          { Path: "", Mode: 0o755 },
          { Path, Mode: 0o750, Data: "" },
        ]),
      ),
    );
  const [bundle = assert.fail()] = await writeBundle("run");
  assert.equal(statSync(join(bundle.Source, "run")).mode, 0o100750);
  await assert.rejects(writeBundle("../escape"), /must not contain/);

  files.writePermit(task, "permit");
  assert.equal(new SecretFiles(root).readPermit(task), "permit");
  files.removePermit(task);
  assert.deepEqual([files.readPermit(task), files.tasks()], [undefined, [task]]);

  files.remove("..");
  assert.deepEqual(files.tasks(), [task]);
  files.remove(task);
  assert.deepEqual(files.tasks(), []);
});
