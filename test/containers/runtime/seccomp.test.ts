import assert from "node:assert/strict";
import os from "node:os";
import { suite, test } from "node:test";
import {
  crunSeccomp,
  defaultSeccomp,
  parseSeccomp,
  type SeccompFilter,
} from "../../../src/containers/runtime/seccomp.ts";

/** Returns the system calls that the default filter allows with any arguments. */
function allowedWith(...capabilities: readonly string[]): readonly string[] {
  return defaultSeccomp(capabilities)
    .syscalls.filter(({ args, action }) => args === undefined && action === "SCMP_ACT_ALLOW")
    .flatMap(({ names }) => names);
}

/** Maps each capability to the system calls that require it. */
const allowedBy: Readonly<Record<string, readonly string[]>> = {
  SYS_ADMIN: ["mount", "umount2", "open_tree", "fsopen", "clone", "setns", "unshare", "clone3"],
  DAC_READ_SEARCH: ["open_by_handle_at"],
  BPF: ["bpf"],
  PERFMON: ["perf_event_open"],
  SYS_MODULE: ["init_module", "finit_module", "delete_module"],
  SYS_BOOT: ["reboot"],
  SYS_PACCT: ["acct"],
  SYSLOG: ["syslog"],
  SYS_TTY_CONFIG: ["vhangup"],
  SYS_TIME: ["settimeofday", "clock_settime"],
  SYS_RAWIO: ["iopl", "ioperm"],
};

suite("the default seccomp profile", () => {
  test("allows a privileged syscall only with the matching capability", () => {
    for (const [capability, names] of Object.entries(allowedBy)) {
      const others = Object.keys(allowedBy).filter((other) => other !== capability && other !== "SYS_ADMIN");
      for (const name of names)
        assert.deepEqual(
          [allowedWith(capability).includes(name), allowedWith(...others).includes(name)],
          [true, false],
          name,
        );
    }
  });

  test("for crun, allows the same syscalls and defaults to ENOSYS", () => {
    const { defaultErrnoRet, syscalls } = crunSeccomp(["BPF"]);
    assert.equal(defaultErrnoRet, os.constants.errno.ENOSYS);
    assert.deepEqual(syscalls.slice(0, -1), defaultSeccomp(["BPF"]).syscalls);
    const isDenied = (name: string) => syscalls.at(-1)?.names.includes(name);
    assert.deepEqual(["mount", "keyctl", "bpf", "clone", "clone3"].filter(isDenied), ["mount", "keyctl"]);
  });

  test("denies unlisted syscalls regardless of capabilities", () => {
    assert.equal(defaultSeccomp([]).defaultAction, "SCMP_ACT_ERRNO");
    const allowed = allowedWith(...Object.keys(allowedBy));
    assert.ok(allowed.includes("read"));
    for (const name of ["keyctl", "io_uring_setup", "open_tree_attr", "move_pages", "socket", "personality"])
      assert.ok(!allowed.includes(name), name);
  });

  test("the default seccomp profile blocks creating namespaces with clone or clone3", () => {
    const ruleFor = (name: string) => defaultSeccomp([]).syscalls.find(({ names }) => names.includes(name));
    assert.deepEqual(ruleFor("clone")?.args, [{ index: 0, op: "SCMP_CMP_MASKED_EQ", value: 0x7e02_0000 }]);
    assert.equal(ruleFor("clone3")?.errnoRet, os.constants.errno.ENOSYS);
  });
});

/** Returns the syscall names from the rules that apply with the given capabilities. */
function rulesFor(syscalls: readonly object[], capabilities: readonly string[] = []): readonly string[] {
  const profile = { defaultAction: "SCMP_ACT_ERRNO", syscalls };
  return parseSeccomp(JSON.stringify(profile), capabilities).syscalls.flatMap(({ names }) => names);
}

const ownArch = { x64: "amd64", arm64: "arm64" }[process.arch as "x64" | "arm64"] ?? process.arch;
const [major = 0, minor = 0] = os.release().split(".").map(Number.parseFloat);

/** Each case: a rule condition, the container's capabilities, and whether the condition matches. */
const conditions: readonly (readonly [object, readonly string[], boolean])[] = [
  [{ caps: ["CAP_SYS_ADMIN"] }, ["SYS_ADMIN"], true],
  [{ caps: ["CAP_SYS_ADMIN"] }, ["CHOWN"], false],
  [{ arches: [ownArch] }, [], true],
  [{ arches: ["s390x", ownArch] }, [], true],
  [{ arches: ["s390x"] }, [], false],
  [{ minKernel: `${major}.${minor}` }, [], true],
  [{ minKernel: `${major}.${minor + 1}` }, [], false],
  [{ minKernel: `${major - 1}.${minor + 1}` }, [], true],
  [{ minKernel: `${major + 1}.0` }, [], false],
];

suite("a custom seccomp profile", () => {
  test("honors the 'includes' and 'excludes' conditions in a Docker seccomp profile", () => {
    for (const [condition, capabilities, isMet] of conditions) {
      const rules = [
        { names: ["included"], action: "SCMP_ACT_ALLOW", includes: condition },
        { names: ["excluded"], action: "SCMP_ACT_ALLOW", excludes: condition },
      ];
      const expected = isMet ? ["included"] : ["excluded"];
      assert.deepEqual(rulesFor(rules, capabilities), expected, JSON.stringify(condition));
    }
  });

  test("a rule applies only if all of its 'includes' conditions match and none of its 'excludes' do", () => {
    const condition = { caps: ["CAP_SYS_ADMIN", "CAP_BPF"], arches: [ownArch] };
    const rule = { names: ["bpf"], action: "SCMP_ACT_ALLOW" };
    assert.deepEqual(rulesFor([{ ...rule, includes: condition }], ["BPF"]), []);
    assert.deepEqual(rulesFor([{ ...rule, includes: condition }], ["BPF", "SYS_ADMIN"]), ["bpf"]);
    assert.deepEqual(rulesFor([{ ...rule, excludes: { caps: condition.caps } }], ["BPF"]), []);
    assert.deepEqual(rulesFor([{ ...rule, includes: {}, excludes: {} }]), ["bpf"]);
  });

  test("strips Docker-specific fields when converting a seccomp profile to OCI format", () => {
    const profile = {
      defaultAction: "SCMP_ACT_ERRNO",
      defaultErrnoRet: 1,
      archMap: [{ architecture: "SCMP_ARCH_X86_64", subArchitectures: ["SCMP_ARCH_X86"] }],
      syscalls: [
        { names: ["read"], action: "SCMP_ACT_ALLOW", args: [], comment: "", includes: {}, excludes: {} },
        { name: "clone3", action: "SCMP_ACT_ERRNO", errnoRet: 38, args: null },
      ],
    };
    const { architectures: _, ...filter } = parseSeccomp(JSON.stringify(profile), []);
    assert.deepEqual(filter, {
      defaultAction: "SCMP_ACT_ERRNO",
      defaultErrnoRet: 1,
      syscalls: [
        { names: ["read"], action: "SCMP_ACT_ALLOW" },
        { names: ["clone3"], action: "SCMP_ACT_ERRNO", errnoRet: 38 },
      ],
    });
  });

  test("passes an OCI-format profile through unchanged", () => {
    const filter: SeccompFilter = {
      defaultAction: "SCMP_ACT_ALLOW",
      architectures: ["SCMP_ARCH_RISCV64"],
      syscalls: [
        {
          names: ["socket"],
          action: "SCMP_ACT_ERRNO",
          errnoRet: 1,
          args: [{ index: 0, value: 40, op: "SCMP_CMP_EQ" }],
        },
      ],
    };
    assert.deepEqual(parseSeccomp(JSON.stringify(filter), []), filter);
  });

  test("rejects invalid JSON and malformed profiles", () => {
    const incomplete = "invalid seccomp profile: expected a defaultAction and a list of syscalls";
    for (const [text, message] of [
      ["", "invalid seccomp profile: Unexpected end of JSON input"],
      ["{", /^invalid seccomp profile: /],
      ["{}", incomplete],
      ["[]", incomplete],
      ["5", incomplete],
      ["null", incomplete],
      ['{"defaultAction":1}', incomplete],
      ['{"defaultAction":"SCMP_ACT_ALLOW","syscalls":{}}', incomplete],
      ['{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[null]}', incomplete],
    ] as const) {
      assert.throws(() => parseSeccomp(text, []), { code: "INVALID_OPTION", message }, text);
    }
  });
});
