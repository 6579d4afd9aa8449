import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  closeSync,
  mkdtempDisposableSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import {
  closeFd,
  closeOnExecBelow,
  isKernelError,
  lockFile,
  lockHolder,
  lockNetns,
  mountPrivateDir,
  netnsLockHolder,
  unmountPrivateDir,
  writeLock,
} from "../../../src/linux/kernel/index.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { withNetns } from "../../support/netns-fixture.ts";

test("a file lock is exclusive and records the owner's PID", () => {
  using dir = mkdtempDisposableSync(path.join(tmpdir(), "lock-"));
  const file = path.join(dir.path, "lock");
  const fd = lockFile(file);
  assert.equal(statSync(file).mode & 0o777, 0o600);
  assert.equal(lockHolder(file), process.pid);
  writeLock(fd, 4_194_304);
  assert.throws(
    () => lockFile(file),
    (error) => isKernelError(error, "EWOULDBLOCK"),
  );
  writeLock(fd, 7);
  assert.equal(readFileSync(file, "utf8"), "7\n");
  closeFd(fd);
  assert.equal(lockHolder(file), undefined);
  closeFd(lockFile(file));
  assert.throws(
    () => lockFile(path.join(dir.path, "none", "lock")),
    (error) => isKernelError(error, "ENOENT"),
  );
});

test("distinguishes locks on files with the same inode number on different filesystems", () => {
  const dir = mkdtempSync(path.join(realpathSync(tmpdir()), "lock-"));
  const [disk, other] = [path.join(dir, "disk"), path.join(dir, "other")];
  try {
    for (const one of [disk, other]) mountPrivateDir(one);
    const [held, free] = [path.join(disk, "lock"), path.join(other, "lock")];
    const fd = lockFile(held);
    closeFd(lockFile(free));
    assert.equal(statSync(free).ino, statSync(held).ino);
    assert.deepEqual([lockHolder(held), lockHolder(free)], [process.pid, undefined]);
    closeFd(fd);
  } finally {
    for (const one of [disk, other]) unmountPrivateDir(one);
    rmSync(dir, { recursive: true });
  }
});

test("a network namespace lock is exclusive and requires root", () =>
  withNetns(2, ([a, b]) => {
    assert.equal(netnsLockHolder(a.path), undefined);
    const fd = lockNetns(a.path);
    assert.throws(
      () => lockNetns(a.path),
      (error) => isKernelError(error, "EWOULDBLOCK"),
    );
    assert.equal(netnsLockHolder(a.path), process.pid);
    assert.equal(netnsLockHolder(b.path), undefined);
    closeFd(lockNetns(b.path));
    closeFd(fd);
    assert.equal(netnsLockHolder(a.path), undefined);
    const asNobody = ["flock", "-n", "/proc/sys/net/ipv4/tcp_fastopen_key", "true"];
    assert.throws(
      () => a.exec("setpriv", "--reuid", "65534", "--clear-groups", ...asNobody),
      /Permission denied/,
    );
  }));

test("sets close-on-exec only on descriptors for files under the given directory", () => {
  const dir = mkdtempSync(path.join(tmpdir(), "close-on-exec-"));
  const fds = ["kept/file", "kept-not"].map((name) => {
    execFileSync("install", ["-D", "/dev/null", path.join(dir, name)]);
    const fd = sys.open(path.join(dir, name), sys.O_RDWR, 0);
    sys.setCloseOnExec(fd, false);
    return fd;
  });
  try {
    const held = () => execFileSync("ls", ["-l", "/proc/self/fd"], { encoding: "utf8" });
    assert.match(held(), /kept\/file/);
    closeOnExecBelow(path.join(dir, "kept"));
    assert.doesNotMatch(held(), /kept\/file/);
    assert.match(held(), /kept-not/);
  } finally {
    for (const fd of fds) closeSync(fd);
    rmSync(dir, { recursive: true });
  }
});
