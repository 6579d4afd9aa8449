import { type Id, WeftError } from "../../../core/index.ts";
import type { CnmContext } from "../context/context.ts";
import { disableIpv6Key } from "../plans/disabled-ipv6.ts";
import { sandboxOwner } from "../plans/owners.ts";
import type { Sysctls } from "../plans/sysctl-options.ts";
import type { SandboxRecord } from "../records/records.ts";

/** Options that select a new sandbox's network namespace. */
export interface NetnsOptions {
  /** Use the host's network namespace. Required for the `host` network. */
  readonly hostNetns?: boolean;
  /** Path of an existing network namespace, such as `/proc/PID/ns/net`. Default: weft creates one. */
  readonly netnsPath?: string;
  /**
   * Whether a container engine takes over all endpoint links and runs its own resolver. The engine may create
   * the namespace at `netnsPath` later; weft doesn't touch it until `Sandbox.followEngine()` finds it.
   * @internal
   */
  readonly handover?: boolean;
  /**
   * Create the network namespace in its own identity-mapped user namespace, so that a process can have
   * CAP_NET_ADMIN there without privileges over the host's network. To open the user namespace, call ioctl
   * NS_GET_USERNS on the sandbox's `key`.
   */
  readonly userNamespace?: boolean | undefined;
}

/**
 * Waits until deleted sandboxes with the same ID or namespace are fully removed. Otherwise their nftables
 * table would be mistaken for the new sandbox's. Throws SANDBOX_EXISTS if the removal fails, or KERNEL if the
 * namespace does not exist.
 */
export async function waitForPreviousSandboxes(
  { background, facts, tables }: CnmContext,
  options: NetnsOptions & { readonly id?: Id },
): Promise<void> {
  const { id, netnsPath, handover } = options;
  const identity = netnsPath === undefined || handover === true ? undefined : facts.netnsIdentity(netnsPath);
  const previous = id === undefined ? undefined : tables.sandboxes.get(id);
  const inNamespace =
    identity === undefined
      ? []
      : [...tables.sandboxes.all()].filter(({ externalIdentity }) => externalIdentity === identity);
  for (const sandbox of previous === undefined ? inNamespace : [previous, ...inNamespace]) {
    if (sandbox.state !== "deleting") continue; // draftSandbox() reports this conflict
    await background.settled(sandboxOwner(sandbox.id));
    if (tables.sandboxes.get(sandbox.id) === undefined) continue;
    throw new WeftError(
      "SANDBOX_EXISTS",
      `deleted sandbox ${sandbox.containerId} could not be removed from the host. Call repair() to retry`,
    );
  }
}

/** Inspects a new sandbox's network namespace. Throws SANDBOX_EXISTS or KERNEL for a bad `netnsPath`. */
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

/** Whether a new sandbox will have ::1. Without it, connecting or binding to IPv6 localhost fails. */
function hasIpv6Loopback(
  { facts }: CnmContext,
  { hostNetns = false, netnsPath }: NetnsOptions,
  sysctls: Sysctls,
): boolean {
  // If IPv6 is disabled by default for the host's new interfaces, treat it as disabled in sandboxes too.
  const existing = facts.sysctl(
    disableIpv6Key(hostNetns || netnsPath !== undefined ? "lo" : "default"),
    netnsPath,
  );
  return Number(sysctls[disableIpv6Key("lo")] ?? sysctls[disableIpv6Key("all")] ?? existing) === 0;
}

/**
 * Returns the identity of the namespace at `path`. Throws SANDBOX_EXISTS if another sandbox uses it, and
 * KERNEL if it does not exist.
 */
function unusedNetns(context: CnmContext, path: string): string {
  const identity = context.facts.netnsIdentity(path);
  const user = [...context.tables.sandboxes.all()].find(
    (sandbox) => sandbox.state !== "deleting" && identityOf(context, sandbox) === identity,
  );
  if (user !== undefined) {
    throw new WeftError(
      "SANDBOX_EXISTS",
      `network namespace ${path} is already in use by sandbox ${user.containerId} and cannot be shared`,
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

/**
 * Returns the initial record fields for a sandbox whose namespace a container engine will create. Ports are
 * bound before that namespace exists, so IPv6 support is read from the host.
 */
export function handoverFacts(context: CnmContext): Pick<SandboxRecord, "handover" | "ipv6"> {
  return { handover: true, ipv6: hasIpv6Loopback(context, {}, {}) };
}
