import os from "node:os";
import { hostArchitecture, isWeftError, messageOf, WeftError } from "../../core/index.ts";
import { allowedSyscalls, restrictedSyscalls } from "./allowed-syscalls.ts";

/** A system call filter: `linux.seccomp` of the OCI runtime specification. */
export interface SeccompFilter {
  readonly defaultAction: string;
  readonly defaultErrnoRet?: number;
  readonly architectures?: readonly string[];
  readonly syscalls: readonly SyscallRule[];
}

interface SyscallRule {
  readonly names: readonly string[];
  readonly action: string;
  readonly errnoRet?: number;
  readonly args?: readonly unknown[];
}

const EPERM = 1;
const ENOSYS = 38;

/** The host's seccomp architectures, including the 32-bit ABIs that its containers can use. */
const hostArchitectures =
  process.arch === "x64"
    ? ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"]
    : ["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"];

/** The clone(2) flags CLONE_NEWNS, NEWCGROUP, NEWUTS, NEWIPC, NEWUSER, NEWPID and NEWNET. */
const namespaceFlags = 0x7e02_0000;
/**
 * Address families from AF_ALG up are denied, except AF_XDP. This includes AF_VSOCK, which can reach a VM's
 * hypervisor.
 */
const AF_ALG = 38;
const AF_XDP = 44;
/**
 * Allowed personality(2) values: PER_LINUX and PER_LINUX32, with or without UNAME26, and the query value.
 * Other flags weaken exploit mitigations.
 */
const personalities = [0, 0x8, 0x2_0000, 0x2_0008, 0xffff_ffff];

/** Builds the default allowlist filter for a container's capabilities (named without `CAP_`). */
export function defaultSeccomp(capabilities: readonly string[]): SeccompFilter {
  const action = "SCMP_ACT_ALLOW";
  const allowIf = (name: string, comparison: "EQ" | "LT" | "MASKED_EQ", value: number): SyscallRule => ({
    names: [name],
    action,
    args: [{ index: 0, op: `SCMP_CMP_${comparison}`, value }],
  });
  const withoutNamespaces = [
    allowIf("clone", "MASKED_EQ", namespaceFlags), // the masked flags must equal 0
    // seccomp cannot inspect clone3's flags, which are passed by pointer. ENOSYS makes libc fall back to
    // clone.
    { names: ["clone3"], action: "SCMP_ACT_ERRNO", errnoRet: ENOSYS },
  ];
  return {
    defaultAction: "SCMP_ACT_ERRNO",
    defaultErrnoRet: EPERM,
    architectures: hostArchitectures,
    syscalls: [
      { names: allowedSyscalls(capabilities), action },
      allowIf("socket", "LT", AF_ALG),
      allowIf("socket", "EQ", AF_XDP),
      ...personalities.map((value) => allowIf("personality", "EQ", value)),
      ...(capabilities.includes("SYS_ADMIN") ? [] : withoutNamespaces),
    ],
  };
}

/**
 * Builds the default filter for crun. System calls that are newer than the filter must fail with ENOSYS, or libc
 * won't fall back to older ones. runc adds that rule itself. For crun, ENOSYS is the default and EPERM is explicit.
 */
export function crunSeccomp(capabilities: readonly string[]): SeccompFilter {
  const filter = defaultSeccomp(capabilities);
  const listed = new Set(filter.syscalls.flatMap(({ names }) => names));
  const names = restrictedSyscalls().filter((name) => !listed.has(name));
  const denied = { names, action: "SCMP_ACT_ERRNO", errnoRet: EPERM };
  return { ...filter, defaultErrnoRet: ENOSYS, syscalls: [...filter.syscalls, denied] };
}

/** Restricts a rule in a Docker profile to certain capabilities, architectures or kernel versions. */
interface Condition {
  readonly caps?: readonly string[];
  readonly arches?: readonly string[];
  readonly minKernel?: string;
}

interface ConditionalRule extends SyscallRule {
  /** Legacy form of `names`, for a single system call. */
  readonly name?: string;
  readonly includes?: Condition;
  readonly excludes?: Condition;
}

/**
 * Parses a JSON seccomp profile in OCI or Docker format. Docker's format adds conditional rules (moby:
 * profiles/seccomp/seccomp.go). Throws INVALID_OPTION.
 */
export function parseSeccomp(text: string, capabilities: readonly string[]): SeccompFilter {
  try {
    const profile = (JSON.parse(text) ?? {}) as Partial<SeccompFilter>; // checked below
    const { defaultAction, defaultErrnoRet, syscalls = [] } = profile;
    if (typeof defaultAction !== "string" || !Array.isArray(syscalls) || syscalls.includes(null))
      throw new WeftError("INVALID_OPTION", "expected a defaultAction and a list of syscalls");
    const rules = syscalls as readonly ConditionalRule[]; // the runtime reports errors within a rule
    return {
      defaultAction,
      ...(defaultErrnoRet !== undefined && { defaultErrnoRet }),
      architectures: profile.architectures ?? hostArchitectures,
      syscalls: rules
        .filter(
          ({ includes, excludes }) =>
            includedBy(includes, capabilities) && !excludedBy(excludes, capabilities),
        )
        .map(({ name, names, action, errnoRet, args }) => ({
          names: names ?? (name === undefined ? [] : [name]),
          action,
          ...(errnoRet !== undefined && { errnoRet }),
          ...(args != null && args.length > 0 && { args }),
        })),
    };
  } catch (error) {
    if (isWeftError(error) || error instanceof SyntaxError)
      throw new WeftError("INVALID_OPTION", `invalid seccomp profile: ${messageOf(error)}`, { cause: error });
    throw error;
  }
}

/** Whether every part of the condition is true. */
function includedBy(condition: Condition = {}, capabilities: readonly string[]): boolean {
  const { caps = [], arches = [], minKernel } = condition;
  return (
    caps.every((name) => capabilities.includes(withoutPrefix(name))) &&
    (arches.length === 0 || arches.includes(hostArchitecture)) &&
    (minKernel === undefined || isKernelAtLeast(minKernel))
  );
}

/** Whether at least one part of the condition is true. */
function excludedBy(condition: Condition = {}, capabilities: readonly string[]): boolean {
  const { caps = [], arches = [], minKernel } = condition;
  return (
    caps.some((name) => capabilities.includes(withoutPrefix(name))) ||
    arches.includes(hostArchitecture) ||
    (minKernel !== undefined && isKernelAtLeast(minKernel))
  );
}

function withoutPrefix(capability: string): string {
  return capability.replace(/^CAP_/, "");
}

/** Whether the running kernel is at least the given version, such as `5.12`. */
export function isKernelAtLeast(version: string): boolean {
  const [major = 0, minor = 0] = version.split(".").map(Number);
  const [ownMajor = 0, ownMinor = 0] = os.release().split(".").map(Number.parseFloat);
  return ownMajor > major || (ownMajor === major && ownMinor >= minor);
}
