import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { closeSync, existsSync, readFileSync, readlinkSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { isKernelError } from "../../../src/linux/kernel/kernel-error.ts";
import {
  createNetns,
  fileSystemOf,
  inNetns,
  inNetnsAt,
  isNetns,
  netnsIdentity,
  openNetns,
  removeNetns,
} from "../../../src/linux/kernel/netns.ts";
import { openOwnerOfNetns } from "../../../src/linux/kernel/user-namespace.ts";
import { withNetns } from "../../support/netns-fixture.ts";

const currentNetns = () => readlinkSync("/proc/thread-self/ns/net");

test("inNetns() runs a callback in the namespace and switches back, even if it throws", async () => {
  await withNetns(1, ([ns]) => {
    const original = currentNetns();
    const inside = inNetns(ns.fd, currentNetns);
    assert.notEqual(inside, original);
    assert.equal(inNetnsAt(ns.path, currentNetns), inside);
    assert.equal(currentNetns(), original);
    const failing = () => {
      throw new Error("work");
    };
    assert.throws(() => inNetns(ns.fd, failing), /work/);
    assert.equal(currentNetns(), original);
    assert.equal(
      inNetns(ns.fd, () => readFileSync("/proc/thread-self/net/dev", "utf8").includes("lo:")),
      true,
    );
  });
});

test("isNetns() distinguishes a mounted namespace from a plain file", async () => {
  await withNetns(2, ([a, b]) => {
    const dir = path.dirname(a.path);
    const plain = path.join(dir, "plain");
    writeFileSync(plain, "");
    assert.ok(isNetns(a.path));
    assert.ok(!isNetns(plain));
    assert.ok(!isNetns(path.join(dir, "nothing")));
    const loop = path.join(dir, "loop");
    symlinkSync(loop, loop);
    assert.throws(
      () => isNetns(loop),
      (error) => isKernelError(error, "ELOOP"),
    );
    assert.notEqual(netnsIdentity(a.path), netnsIdentity(b.path));
    assert.equal(netnsIdentity(a.path), netnsIdentity(`/proc/self/fd/${a.fd}`));
  });
});

test("can create a network namespace owned by a new user namespace", async () => {
  const ownerOf = (netns: string) => {
    const fd = openOwnerOfNetns(netns);
    try {
      const name = readlinkSync(`/proc/self/fd/${fd}`);
      if (name === readlinkSync("/proc/self/ns/user")) return "the host's";
      const read = [
        `--user=/proc/${process.pid}/fd/${fd}`,
        "cat",
        "/proc/self/uid_map",
        "/proc/self/gid_map",
      ];
      return execFileSync("nsenter", read, { encoding: "utf8" }).trim().replaceAll(/ +/g, " ");
    } finally {
      closeSync(fd);
    }
  };
  const blockedSignals = () => /^SigBlk:.*/m.exec(readFileSync("/proc/thread-self/status", "utf8"))?.[0];
  await withNetns(1, ([plain]) => {
    const owned = path.join(path.dirname(plain.path), "owned");
    const before = blockedSignals();
    createNetns(owned, { userNamespace: true });
    try {
      assert.equal(blockedSignals(), before);
      assert.equal(ownerOf(plain.path), "the host's");
      assert.equal(ownerOf(owned), "0 0 4294967295\n 0 0 4294967295");
    } finally {
      removeNetns(owned);
    }
  });
});

test("creating a namespace twice fails, but removing it is idempotent", async () => {
  await withNetns(1, ([ns]) => {
    const other = path.join(path.dirname(ns.path), "other");
    createNetns(other);
    assert.throws(
      () => createNetns(other),
      (error) => isKernelError(error, "EEXIST"),
    );
    assert.ok(isNetns(other));
    removeNetns(other);
    removeNetns(other);
    assert.equal(existsSync(other), false);
    assert.throws(
      () => openNetns(other),
      (error) => isKernelError(error, "ENOENT"),
    );
  });
});

test("requireRoot() lists the missing capabilities", () => {
  const url = new URL("../../../src/linux/kernel/index.ts", import.meta.url);
  const program = `import(${JSON.stringify(url)}).then(({ requireRoot }) => {
    try { requireRoot(); console.log("accepted"); } catch (error) { console.log(error.code, error.message); }
  })`;
  const run = (...dropped: readonly string[]) =>
    execFileSync("setpriv", [...dropped, process.execPath, "-e", program], { encoding: "utf8" }).trim();
  assert.equal(run("--nnp"), "accepted");
  assert.match(
    run("--bounding-set=-sys_admin"),
    /^ROOT_REQUIRED weft is running as root but without CAP_SYS_ADMIN\./,
  );
  assert.match(run("--bounding-set=-sys_admin,-net_admin"), /without CAP_NET_ADMIN and CAP_SYS_ADMIN\./);
});

test("fileSystemOf() follows symlinks, and uses the parent of a missing path", async () => {
  assert.equal(await fileSystemOf("/proc/not/there"), "proc");
  assert.equal(await fileSystemOf("/proc/self/root/sys"), "sysfs");
});
