import type { NetnsRef, SysctlObject } from "../../../linux/kernel/index.ts";
import type { SandboxRecord } from "../records/records.ts";

/**
 * Plans the sysctls for a sandbox with NAT rules, unless the user set them. By default, conntrack leaves an
 * out-of-window TCP segment untranslated. It then matches no socket, and the kernel's reply resets the
 * connection. In liberal mode, the segment reaches its socket, which ignores it.
 */
export function natSysctls(netns: NetnsRef, { sysctls }: SandboxRecord): readonly SysctlObject[] {
  const key = "net/netfilter/nf_conntrack_tcp_be_liberal";
  return key in sysctls ? [] : [{ kind: "sysctl", netns, key, value: "1", isTuning: true }];
}
