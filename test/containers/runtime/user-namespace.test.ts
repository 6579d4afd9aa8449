import assert from "node:assert/strict";
import { suite, test } from "node:test";
import {
  entersUserNamespace,
  ineffectiveCapabilities,
  needsUserNamespace,
  type Privileges,
} from "../../../src/containers/runtime/user-namespace.ts";

const adding = (...add: readonly string[]): Privileges => ({ capabilities: { add } });

suite("container user namespaces", () => {
  test("requires a user namespace for NET_ADMIN unless the container already has host-level privileges", () => {
    for (const [privileges, expected] of [
      [{}, false],
      [adding("SYS_TIME"), false],
      [adding("NET_ADMIN"), true],
      [adding("cap_net_admin", "SYS_PTRACE", "SYS_NICE"), true],
      [{ capabilities: { add: ["NET_ADMIN"], drop: ["ALL"] } }, true],
      [adding("NET_ADMIN", "SYS_ADMIN"), false],
      [adding("NET_ADMIN", "SYS_MODULE"), false],
      [adding("ALL"), false],
      [
        { capabilities: { add: ["ALL"], drop: ["SYS_ADMIN", "SYS_MODULE", "SYS_RAWIO", "SYS_BOOT", "BPF"] } },
        true,
      ],
      [{ ...adding("NET_ADMIN"), privileged: true }, false],
    ] as const)
      assert.equal(needsUserNamespace(privileges), expected, JSON.stringify(privileges));
  });

  test("an unprivileged container joins the user namespace that owns its network namespace", () => {
    for (const [privileges, sandbox, expected] of [
      [adding("NET_ADMIN"), { userNamespace: true }, true],
      [{}, { userNamespace: true }, true],
      [{ privileged: true }, { userNamespace: true }, false],
      [adding("SYS_ADMIN"), { userNamespace: true }, false],
      [{}, {}, false],
      [{}, { userNamespace: true, externalNetns: "/proc/7/ns/net" }, false],
      [adding("NET_ADMIN"), { hostNetns: true }, false],
      [adding("NET_ADMIN", "SYS_ADMIN"), {}, false],
    ] as const)
      assert.equal(entersUserNamespace(privileges, sandbox), expected, JSON.stringify([privileges, sandbox]));
    assert.throws(() => entersUserNamespace(adding("NET_ADMIN"), {}), { code: "INVALID_CAPABILITY" });
  });

  test("reports explicitly added capabilities that have no effect in a user namespace", () => {
    assert.deepEqual(ineffectiveCapabilities(adding("NET_ADMIN", "SYS_PTRACE")), []);
    assert.deepEqual(ineffectiveCapabilities(adding("NET_ADMIN", "sys_nice", "MKNOD")), [
      "SYS_NICE",
      "MKNOD",
    ]);
  });
});
