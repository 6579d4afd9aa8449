import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { execProcess } from "../../../src/containers/runtime/exec-process.ts";
import { createNetns, removeNetns, sys } from "../../../src/linux/kernel/index.ts";
import { makeBusyboxRoot } from "./busybox-root.ts";
import { shell, withLauncher } from "./launcher-fixture.ts";

test("an image's passwd and group files cannot remap a numeric UID or GID to root", () =>
  withLauncher(async (fixture) => {
    const rootfs = makeBusyboxRoot(fixture.dir);
    writeFileSync(join(rootfs, "etc/passwd"), "1000:x:0:0::/:/bin/sh\n01000:x:0:0::/:/bin/sh\n");
    writeFileSync(join(rootfs, "etc/group"), "1000:x:0:\n01000:x:0:\n");
    for (const [user, ids] of [
      ["1000:1000", "1000 1000"],
      ["01000:01000", "1000 1000"],
      ["0:0", "0 0"],
    ] as const)
      assert.deepEqual(await fixture.shell("echo $(id -u) $(id -G)", { rootfs, user }), [0, ids]);

    // Go (runc) trims U+0085 as whitespace, but JavaScript doesn't. Not every runtime looks up the group, so
    // the container may either be rejected or run with GID 1000.
    writeFileSync(join(rootfs, "etc/group"), "\u00851000:x:0:\n");
    const outcome = await fixture
      .shell("id -G", { rootfs, user: "1000:1000" })
      .then(([, output]) => output, String);
    assert.match(outcome, /^1000$|maps a numeric group to group 0/);
  }));

test("exec omits the user's primary group from the supplementary groups", () => {
  const user = { uid: 1000, gid: 1000, additionalGids: [1000, 50] };
  const config = JSON.stringify({ process: { user, env: [], capabilities: { bounding: [] } } });
  assert.match(
    JSON.stringify(execProcess(config, process.pid, { command: ["id"] })),
    /"gid":1000,"additionalGids":\[50\]/,
  );
});

test("read-only mode also applies to submounts and /etc/hosts", () =>
  withLauncher(async (fixture) => {
    const rootfs = makeBusyboxRoot(fixture.dir);
    const source = join(fixture.dir, "shared");
    mkdirSync(join(source, "sub"), { recursive: true });
    writeFileSync(join(source, "hosts"), "");
    sys.mount("tmpfs", join(source, "sub"), "tmpfs", 0, null);
    const sandbox = {
      ...fixture.sandbox,
      files: [{ source: join(source, "hosts"), target: "/etc/hosts" as const }],
    };
    const command = shell("for file in /h/a /h/sub/a /etc/hosts; do touch $file 2>&- && echo $file; done");
    for (const readOnly of [true, false]) {
      const container = await fixture.launcher.run({
        sandbox,
        rootfs,
        command,
        readOnly,
        mounts: [{ type: "bind", source, target: "/h", readOnly }],
      });
      await container.exited;
      assert.equal(await fixture.logs(container), readOnly ? "" : "/h/a\n/h/sub/a\n/etc/hosts");
    }
    sys.umount(join(source, "sub"), sys.MNT_DETACH);
  }));

test("a container cannot reach the host's console by creating a device file", () =>
  withLauncher(async (fixture) => {
    const [, output] = await fixture.shell("mknod /dev/own c 5 1 && true </dev/own");
    assert.match(output, /can't open.*Operation not permitted/);
  }));

for (const userNamespace of [false, true])
  test(`a container ${userNamespace ? "with" : "without"} a user namespace cannot open a console in its image`, () =>
    withLauncher(async (fixture) => {
      const rootfs = makeBusyboxRoot(fixture.dir);
      execFileSync("mknod", [join(rootfs, "console"), "c", "5", "1"]);
      execFileSync("mknod", [join(rootfs, "zero"), "c", "1", "5"]); // proves that the image's devices work
      const key = join(fixture.dir, "netns");
      createNetns(key, { userNamespace });
      const sandbox = { key, files: [], info: () => ({ ...fixture.sandbox.info(), userNamespace }) };
      const command = shell("true </zero && true </console");
      const container = await fixture.launcher.run({ sandbox, rootfs, command });
      await container.exited;
      removeNetns(key);
      assert.match(await fixture.logs(container), /console.*Operation not permitted/);
    }));

test("--device and --privileged grant access to the host's console", () =>
  withLauncher(async (fixture) => {
    // access(2) consults the device cgroup without opening the device.
    const script = `perl -Mfiletest=access -le 'print -r $ARGV[0] ? "r" : "", -w $ARGV[0] ? "w" : ""'`;
    for (const access of ["r", "w", "rw"]) {
      const devices = [{ source: "/dev/console", target: "/dev/own", access }];
      assert.deepEqual(await fixture.shell(`${script} /dev/own`, { devices }), [0, access]);
    }
    assert.deepEqual(await fixture.shell(`${script} /dev/console`, { privileged: true }), [0, "rw"]);
  }));

test("a denied syscall fails with EPERM, and one that is newer than the filter with ENOSYS", () =>
  withLauncher(async (fixture) => {
    const [ioUringSetup, fsopen, future] = [425, 430, 1000]; // the same on all architectures
    const script = `perl -le 'for (${[ioUringSetup, fsopen, future]}) { syscall($_, 0, 0); print $! + 0 }'`;
    assert.deepEqual(await fixture.shell(script), [0, "1\n1\n38"]);
  }));
