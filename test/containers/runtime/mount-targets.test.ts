import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { findRuntime } from "../../../src/containers/runtime/binaries.ts";
import { resolveMounts } from "../../../src/containers/runtime/mount-targets.ts";
import { bind } from "../../../src/containers/runtime/oci-config.ts";
import { hideCrun } from "../../support/peers/crun.ts";
import { makeBusyboxRoot } from "./busybox-root.ts";
import { shell, withLauncher } from "./launcher-fixture.ts";

/** Each case: symlinks in the rootfs and the /data volume, a mount target, and whether it is allowed. */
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
  [{ "root/v": "\xff" }, "/v", false],
  [{ "root/etc": "/proc/self/root" }, "/v", false],
  [{ "root/v": "/proc/self/../../run" }, "/v", false],
  [{ "root/v": "v" }, "/v", false],
  [{ "volume/v": "/dev" }, "/data/v", false],
  [{ "root/v": "/data/w", "volume/w": ".." }, "/v", false],
];

test("rejects a mount whose target resolves through symlinks to /, /dev, /proc or /sys", async (t) => {
  for (const [links, target, isAllowed] of cases) {
    const directory = mkdtempSync(join(tmpdir(), "weft-targets-"));
    t.after(() => rmSync(directory, { recursive: true }));
    for (const name of ["root/data", "volume"]) mkdirSync(join(directory, name), { recursive: true });
    for (const [path, link] of Object.entries(links))
      symlinkSync(Buffer.from(link, "latin1"), Buffer.from(join(directory, path), "latin1"));
    const check = resolveMounts(join(directory, "root"), [
      bind(join(directory, "volume"), "/data", []),
      bind("", target, []),
    ]);
    await (isAllowed ? check : assert.rejects(check, { code: "INVALID_OPTION" }, JSON.stringify(links)));
  }
});

test("symlinks in the rootfs cannot make a read-only mount writable", () =>
  withLauncher(async (fixture) => {
    const rootfs = makeBusyboxRoot(fixture.dir);
    for (const path of ["a", "b", "p/q/r", "../host/sub"]) mkdirSync(join(rootfs, path), { recursive: true });
    for (const [path, link] of Object.entries({ "a/x": "/p/q/r", "p/b": "/a", data: "/a/x/../../b" }))
      symlinkSync(link, join(rootfs, path));
    const mount = (path: string, readOnly: boolean) =>
      ({
        type: "bind",
        source: join(fixture.dir, "host", path),
        target: join("/data", path),
        readOnly,
      }) as const;
    for (const [mounts, expected] of [
      [[mount("", true)], 1],
      [[mount("", false), mount("sub", true)], 1],
      [[mount("", false)], 0],
    ] as const) {
      const [status] = await fixture.shell("touch /a/sub/file", {
        rootfs,
        mounts: [{ type: "volume", target: "/b" }, ...mounts],
      });
      assert.equal(status, expected);
    }
  }));

test("replacing a validated mount target with a symlink cannot redirect the mount to /dev or the host", (t) =>
  withLauncher(async (fixture) => {
    const rootfs = makeBusyboxRoot(fixture.dir);
    const at = (name: string) => join(fixture.dir, name);
    for (const name of ["shared", "evil", "host", "bin"]) mkdirSync(at(name));
    symlinkSync(at("host"), at("evil/dev"));
    mkdirSync(at("evil/data"));
    symlinkSync("/", at("evil/data/sub"));
    hideCrun(at("bin"));
    writeFileSync(
      at("bin/runc"),
      `#!/bin/sh\ncase "$*" in *create*) mv ${at("link")} ${at("shared/sub")};; esac\nexec ${findRuntime()} "$@"`,
      { mode: 0o755 },
    );
    const { PATH } = process.env;
    process.env.PATH = `${at("bin")}:${PATH}`;
    t.after(() => Object.assign(process.env, { PATH }));
    const race = (link: string) => {
      rmSync(at("shared/sub"), { force: true });
      symlinkSync(link, at("link"));
      const mounts = [
        { type: "bind", source: at("shared"), target: "/data" },
        { type: "bind", source: at("evil"), target: "/data/sub" },
      ] as const;
      return fixture.shell("test -c /dev/null -a ! -e /dev/data -a -d /sys/fs/cgroup", { rootfs, mounts });
    };
    assert.deepEqual(await race("/dev"), [0, ""]);
    await assert.rejects(race("/"), { code: "LAUNCH" });
    assert.deepEqual(readdirSync(at("host")), []);
  }));

test("checks volume mount targets for malicious symlinks on every container start", () =>
  withLauncher(async (fixture) => {
    const rootfs = makeBusyboxRoot(fixture.dir);
    const source = join(fixture.dir, "volume/_data");
    mkdirSync(source, { recursive: true });
    symlinkSync("/", join(rootfs, "tmp/top"));
    const volume = (target: string) => ({ type: "volume", target }) as const;
    const command = shell("mv /a /old && ln -s / /a");
    await assert.rejects(
      fixture.run({ rootfs, command, mounts: [{ ...volume("/tmp/top"), source }] }),
      /redirects it to "\/"/,
    );
    assert.deepEqual(readdirSync(source), []);
    await assert.rejects(
      fixture.run({ rootfs, command, mounts: [volume("/tmp"), volume("/tmp/top/sys")] }),
      /redirects it to "\/sys"/,
    );

    const init = { rootfs, command, mounts: [volume("/a/dev")] };
    const { id, exited } = await fixture.run(init);
    assert.equal(await exited, 0);
    await assert.rejects(fixture.run({ ...init, id }), /redirects it to "\/dev"/);
  }));
