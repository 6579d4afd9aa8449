import { type Id, WeftError } from "../../core/index.ts";
import { type CnmContext, sandboxOwner } from "../context.ts";
import type { SandboxRecord } from "../records/records.ts";
import type { Sysctls } from "./sysctl-options.ts";

/** The options that say which network namespace a new sandbox has. */
export interface NetnsOptions {
  /** Whether to use the host's network namespace, as the network `host` requires. */
  readonly hostNetns?: boolean;
  /** Path of an existing network namespace, such as `/proc/PID/ns/net`. Default: weft creates one. */
  readonly netnsPath?: string;
  /**
   * Whether a container engine takes the links of all endpoints, and has a resolver of its own. The engine may create the namespace
   * at `netnsPath` later. weft does nothing in the namespace before `Sandbox.followEngine()` has found it.
   */
  readonly handover?: boolean;
  /**
   * Whether the new network namespace belongs to a user namespace of its own, which maps every id to itself. A process in
   * it can have CAP_NET_ADMIN without power over the host's network. ioctl NS_GET_USERNS on the sandbox's key opens it.
   */
  readonly userNamespace?: boolean | undefined;
}

/**
 * Waits for the removal of deleted sandboxes that had the same id or the same namespace. Otherwise weft would mistake
 * their nftables table in the namespace for the new sandbox's. Throws SANDBOX_EXISTS if they cannot be removed, and
 * KERNEL if the namespace does not exist.
 */
export async function waitForFormerSandboxes(
  { background, facts, tables }: CnmContext,
  { id, netnsPath, handover }: NetnsOptions & { readonly id?: Id },
): Promise<void> {
  const identity = netnsPath === undefined || handover === true ? undefined : facts.netnsIdentity(netnsPath);
  const former = id === undefined ? undefined : tables.sandboxes.get(id);
  const inNamespace =
    identity === undefined
      ? []
      : [...tables.sandboxes.all()].filter(({ externalIdentity }) => externalIdentity === identity);
  for (const sandbox of former === undefined ? inNamespace : [former, ...inNamespace]) {
    if (sandbox.state !== "deleting") continue; // draftSandbox() or claimContainer() reports this conflict
    await background.settled(sandboxOwner(sandbox.id));
    if (tables.sandboxes.get(sandbox.id) === undefined) continue;
    throw new WeftError(
      "SANDBOX_EXISTS",
      `the deleted sandbox ${sandbox.containerId} could not be removed from the host: call repair() to try again`,
    );
  }
}

/** Returns what a sandbox's record says about its namespace. Throws SANDBOX_EXISTS and KERNEL for a namespace given by path. */
export function netnsFacts(
  context: CnmContext,
  options: NetnsOptions,
  sysctls: Sysctls,
): Pick<SandboxRecord, "externalIdentity" | "userNamespace" | "ipv6"> {
  const { netnsPath } = options;
  return {
    externalIdentity: netnsPath === undefined ? undefined : unusedNetns(context, netnsPath),
    ...(hasUserNamespace(context, options) && { userNamespace: true }),
    ipv6: hasIpv6Loopback(context, options, sysctls),
  };
}

function hasUserNamespace(
  { facts }: CnmContext,
  { netnsPath, userNamespace = false }: NetnsOptions,
): boolean {
  return netnsPath === undefined ? userNamespace : facts.hasOwnUserNamespace(netnsPath);
}

/**
 * Whether the loopback interface of a new sandbox has the address ::1. Without it, a program that connects or binds to
 * the IPv6 address of `localhost` fails.
 */
function hasIpv6Loopback(
  { facts }: CnmContext,
  { hostNetns = false, netnsPath }: NetnsOptions,
  sysctls: Sysctls,
): boolean {
  const sysctlOf = (link: string) => `net/ipv6/conf/${link}/disable_ipv6`;
  // An administrator who turns IPv6 off for new interfaces of the host does not expect it in sandboxes.
  const existing = facts.sysctl(sysctlOf(hostNetns || netnsPath !== undefined ? "lo" : "default"), netnsPath);
  return Number(sysctls[sysctlOf("lo")] ?? sysctls[sysctlOf("all")] ?? existing) === 0;
}

/**
 * Returns the identity of the namespace at `path`. Throws SANDBOX_EXISTS if another sandbox uses it, and KERNEL if it
 * does not exist.
 */
function unusedNetns(context: CnmContext, path: string): string {
  const identity = context.facts.netnsIdentity(path);
  const user = [...context.tables.sandboxes.all()].find(
    (sandbox) => sandbox.state !== "deleting" && identityOf(context, sandbox) === identity,
  );
  if (user !== undefined) {
    throw new WeftError(
      "SANDBOX_EXISTS",
      `sandbox ${user.containerId} already uses the namespace at ${path}: a namespace can have only one sandbox`,
    );
  }
  return identity;
}

/** Returns the identity of a sandbox's namespace, or undefined if it does not exist yet or is the host's. */
function identityOf({ facts, paths }: CnmContext, sandbox: SandboxRecord): string | undefined {
  if (sandbox.hostNetns || sandbox.externalIdentity !== undefined) return sandbox.externalIdentity;
  try {
    return facts.netnsIdentity(paths.netns(sandbox.id));
  } catch {
    return undefined; // not created yet
  }
}

/** Returns the facts of a sandbox whose engine has yet to show its namespace. Its ports are bound before, so the host's IPv6 decides. */
export function handoverFacts(context: CnmContext): Pick<SandboxRecord, "handover" | "ipv6"> {
  return { handover: true, ipv6: hasIpv6Loopback(context, {}, {}) };
}
