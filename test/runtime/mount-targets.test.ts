import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { checkMountTargets, checkRoot } from "../../src/runtime/mount-targets.ts";
import { bind } from "../../src/runtime/oci-config.ts";
import { makeBusyboxRoot } from "./busybox-root.ts";
import { shell, withLauncher } from "./launcher-scene.ts";

/** The links in the root file system and in the volume at /data, the target of a second mount, and whether it is allowed. */
const cases: readonly (readonly [Readonly<Record<string, string>>, string, boolean])[] = [
  [{}, "/v", true],
  [{}, "/dev/shm", true],
  [{ "root/v": "/run" }, "/v/app", true],
  [{ "root/v": "/" }, "/v/devices", true],
  [{ "root/data/v": "/dev" }, "/data/v", true],
  [{ "root/v": "/dev" }, "/v", false],
  [{ "root/v": "." }, "/v", false],
  [{ "root/v": "/" }, "/v/proc/sys", false],
  [{ "root/v": "../../../sys" }, "/v/fs", false],
  [{ "root/v": "missing/../dev" }, "/v", false],
  [{ "root/v": "/proc/self/root" }, "/v", false],
  [{ "root/v": "\xff", "root/\xff": "/dev" }, "/v", false],
  [{ "root/v": "v" }, "/v", false],
  [{ "volume/v": "/dev" }, "/data/v", false],
  [{ "root/v": "/data/w", "volume/w": ".." }, "/v", false],
];

test("rejects a mount that links redirect to /, /dev, /proc or /sys", async (t) => {
  for (const [links, target, isAllowed] of cases) {
    const directory = mkdtempSync(join(tmpdir(), "weft-targets-"));
    t.after(() => rmSync(directory, { recursive: true }));
    for (const name of ["root/data", "volume"]) mkdirSync(join(directory, name), { recursive: true });
    for (const [path, link] of Object.entries(links))
      symlinkSync(Buffer.from(link, "latin1"), Buffer.from(join(directory, path), "latin1"));
    const check = checkMountTargets(join(directory, "root"), [
      bind(join(directory, "volume"), "/data", []),
      bind("", target, []),
    ]);
    await (isAllowed ? check : assert.rejects(check, { code: "INVALID_OPTION" }, JSON.stringify(links)));
  }
});

test("detects a root directory on another file system", () => {
  checkRoot("/", process.pid);
  assert.throws(() => checkRoot("/proc", process.pid), { code: "LAUNCH" });
});

test("checks the targets before filling a volume, after filling it, and at each restart", () =>
  withLauncher(async (scene) => {
    const rootfs = makeBusyboxRoot(scene.folder);
    const source = join(scene.folder, "volume/_data");
    mkdirSync(source, { recursive: true });
    symlinkSync("/", join(rootfs, "tmp/top"));
    const volume = (target: string) => ({ type: "volume", target }) as const;
    const command = shell("mv /a /old && ln -s / /a");
    await assert.rejects(
      scene.run({ rootfs, command, mounts: [{ ...volume("/tmp/top"), source }] }),
      /redirects it to "\/"/,
    );
    assert.deepEqual(readdirSync(source), []);
    await assert.rejects(
      scene.run({ rootfs, command, mounts: [volume("/tmp"), volume("/tmp/top/sys")] }),
      /redirects it to "\/sys"/,
    );

    const init = { rootfs, command, mounts: [volume("/a/dev")] };
    const { id, exited } = await scene.run(init);
    assert.equal(await exited, 0);
    await assert.rejects(scene.run({ ...init, id }), /redirects it to "\/dev"/);
  }));
