import assert from "node:assert/strict";
import { test } from "node:test";
import { errnoName, isKernelError, KernelError } from "../../../src/linux/kernel/kernel-error.ts";

test("errnoName() returns the canonical name from the kernel headers", () => {
  const table: readonly (readonly [number, string])[] = [
    [1, "EPERM"],
    [11, "EAGAIN"],
    [17, "EEXIST"],
    [95, "EOPNOTSUPP"],
    [117, "EUCLEAN"],
    [4711, "errno 4711"],
  ];
  for (const [errno, name] of table) assert.equal(errnoName(errno), name);
});

test("the error message includes the call, object, errno and kernel message", () => {
  const error = new KernelError({ errno: 17, call: "RTM_NEWLINK", object: "link br0", words: "File exists" });
  assert.equal(error.message, "RTM_NEWLINK link br0: EEXIST (File exists)");
  assert.equal(error.code, "KERNEL");
});

test("the error message suggests a fix for a host problem such as EMFILE", () => {
  const error = new KernelError({ errno: 24, call: "socket", object: "domain 2 protocol 0" });
  assert.equal(
    error.message,
    "socket domain 2 protocol 0: EMFILE (too many open files in this process. Raise LimitNOFILE= in its systemd " +
      "unit, or ulimit -n)",
  );
});

test("isKernelError() compares errno names, including aliases", () => {
  const again = new KernelError({ errno: 11, call: "flock", object: "file" });
  assert.ok(isKernelError(again));
  assert.ok(isKernelError(again, "EAGAIN"));
  assert.ok(isKernelError(again, "EWOULDBLOCK"));
  assert.ok(!isKernelError(again, "EEXIST", "ENOENT"));
  assert.ok(!isKernelError(new Error("EAGAIN"), "EAGAIN"));
});
