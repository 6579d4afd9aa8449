// CAP_NET_ADMIN applies to every network namespace owned by the process's user namespace. Netlink requests
// can target another namespace (IFLA_TARGET_NETNSID, IFLA_LINK_NETNSID), and a container can get the host's
// namespace ID from its veth peer. Without a separate user namespace, NET_ADMIN would therefore let a
// container modify host interfaces.

import { WeftError } from "../../core/index.ts";
import { capabilitiesOf, capabilityNames } from "./capabilities.ts";
import type { ContainerInit, SandboxNamespaces } from "./container-init.ts";

export type Privileges = Pick<ContainerInit, "capabilities" | "privileged">;

/** Capabilities that already give control of the host and normally need the host user namespace. */
const hostAdminCaps: readonly string[] = ["SYS_ADMIN", "SYS_MODULE", "SYS_RAWIO", "SYS_BOOT", "BPF"];

/** Other capabilities that Linux honors only in the host user namespace (user_namespaces(7)). */
const hostOnlyCaps: readonly string[] = [
  ...["AUDIT_CONTROL", "AUDIT_READ", "AUDIT_WRITE", "BLOCK_SUSPEND", "IPC_LOCK", "LEASE", "LINUX_IMMUTABLE"],
  ...["MAC_ADMIN", "MAC_OVERRIDE", "MKNOD", "PERFMON", "SYS_NICE", "SYS_PACCT", "SYS_RESOURCE", "SYS_TIME"],
  ...["SYS_TTY_CONFIG", "SYSLOG", "WAKE_ALARM"],
];

/** Whether a container needs its own user namespace. Throws INVALID_CAPABILITY. */
export function needsUserNamespace(privileges: Privileges): boolean {
  return !isHostAdmin(privileges) && requested(privileges).includes("NET_ADMIN");
}

/**
 * Whether a container should join its sandbox's user namespace. Throws INVALID_CAPABILITY if it needs one and
 * the sandbox has none.
 *
 * Containers without NET_ADMIN join too. Because root created the user namespace, a root process outside it
 * would have every capability over the sandbox's network.
 */
export function entersUserNamespace(privileges: Privileges, sandbox: SandboxNamespaces): boolean {
  // Never join an externally created user namespace, which may have arbitrary ID mappings.
  if (sandbox.userNamespace === true && sandbox.externalNetns === undefined) return !isHostAdmin(privileges);
  if (sandbox.hostNetns === true || !needsUserNamespace(privileges)) return false;
  throw new WeftError(
    "INVALID_CAPABILITY",
    "cannot add CAP_NET_ADMIN while sharing this network namespace, because the container could then modify the host network. Share the network of an unprivileged container that has CAP_NET_ADMIN, or use --privileged to accept the risk",
  );
}

/** Returns the explicitly added capabilities that have no effect inside a user namespace. */
export function ineffectiveCapabilities({ capabilities }: Privileges): readonly string[] {
  const added = requested({ capabilities: { add: capabilities?.add ?? [], drop: ["ALL"] } });
  return added.filter((name) => hostOnlyCaps.includes(name));
}

function isHostAdmin(privileges: Privileges): boolean {
  return privileges.privileged === true || requested(privileges).some((name) => hostAdminCaps.includes(name));
}

/** Returns the capabilities a container asks for, whether or not this daemon can grant them. */
function requested({ capabilities = {} }: Privileges): readonly string[] {
  return capabilitiesOf(capabilities, capabilityNames);
}
