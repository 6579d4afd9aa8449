import type { NetnsRef, SysctlObject } from "../../../linux/kernel/index.ts";
import { conntrackSysctls } from "../../drivers/index.ts";
import type { SandboxRecord } from "../records/records.ts";

/** Plans the sysctls for a sandbox with NAT rules, except those that the user set. */
export function natSysctls(netns: NetnsRef, { sysctls }: SandboxRecord): readonly SysctlObject[] {
  return conntrackSysctls(netns).filter(({ key }) => !(key in sysctls));
}
