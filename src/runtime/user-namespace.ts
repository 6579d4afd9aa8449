// CAP_NET_ADMIN counts in all network namespaces that belong to the holder's user namespace. A netlink request can name
// another namespace (IFLA_TARGET_NETNSID, IFLA_LINK_NETNSID), and a container knows the host's as that of its veth's
// peer. So with the host's user namespace, NET_ADMIN would let a container change the host's links.

import { WeftError } from "../core/index.ts";
import { capabilitiesOf, capabilityNames } from "./capabilities.ts";
import type { ContainerInit, SandboxNamespaces } from "./container-init.ts";

/** What a command may do. */
export type Privileges = Pick<ContainerInit, "capabilities" | "privileged">;

/** Capabilities that give power over the host anyway, and whose usual purposes need the host's user namespace. */
const powerOverHost: readonly string[] = ["SYS_ADMIN", "SYS_MODULE", "SYS_RAWIO", "SYS_BOOT", "BPF"];

/** Other capabilities that Linux honours only in the host's user namespace (user_namespaces(7)). */
const onlyOnHost: readonly string[] = [
  ...["AUDIT_CONTROL", "AUDIT_READ", "AUDIT_WRITE", "BLOCK_SUSPEND", "IPC_LOCK", "LEASE", "LINUX_IMMUTABLE"],
  ...["MAC_ADMIN", "MAC_OVERRIDE", "MKNOD", "PERFMON", "SYS_NICE", "SYS_PACCT", "SYS_RESOURCE", "SYS_TIME"],
  ...["SYS_TTY_CONFIG", "SYSLOG", "WAKE_ALARM"],
];

/** Whether a command's sandbox needs a user namespace of its own. Throws INVALID_CAPABILITY. */
export function needsUserNamespace(privileges: Privileges): boolean {
  return !hasPowerOverHost(privileges) && askedFor(privileges).includes("NET_ADMIN");
}

/**
 * Whether a command runs in the user namespace of its sandbox. Throws INVALID_CAPABILITY if the command needs one and
 * the sandbox has none.
 *
 * A command without NET_ADMIN enters it too. Outside, Linux would give it all capabilities over the sandbox's network,
 * because root has created the user namespace.
 */
export function entersUserNamespace(privileges: Privileges, sandbox: SandboxNamespaces): boolean {
  // Another program's user namespace may map the ids in any way.
  if (sandbox.userNamespace === true && sandbox.externalNetns === undefined)
    return !hasPowerOverHost(privileges);
  if (sandbox.hostNetns === true || !needsUserNamespace(privileges)) return false;
  throw new WeftError(
    "INVALID_CAPABILITY",
    "cannot give CAP_NET_ADMIN in a network namespace that was not created for it, because the command could change the host's network too: join a sandbox that has NET_ADMIN and no power over the host, or accept this with --privileged",
  );
}

/** Returns the capabilities that a user has added by name, and that have no effect in a user namespace. */
export function idleCapabilities({ capabilities }: Privileges): readonly string[] {
  const added = askedFor({ capabilities: { add: capabilities?.add ?? [], drop: ["ALL"] } });
  return added.filter((name) => onlyOnHost.includes(name));
}

function hasPowerOverHost(privileges: Privileges): boolean {
  return privileges.privileged === true || askedFor(privileges).some((name) => powerOverHost.includes(name));
}

/** Ignores which capabilities this daemon has, so that the answer is the same on every node and after every restart. */
function askedFor({ capabilities = {} }: Privileges): readonly string[] {
  return capabilitiesOf(capabilities, capabilityNames);
}
