import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { ruleSets } from "../../src/diagnostics/rule-sets.ts";
import { featureNames, probeFeatures } from "../../src/linux/facts/index.ts";
import { isKernelError } from "../../src/linux/kernel/index.ts";
import * as sys from "../../src/linux/kernel/syscalls.ts";
import { cardModel, hasNetworkCards } from "./vm/network-cards.ts";

/**
 * Kernel features that a test can require. weft itself doesn't probe for SCTP or NFS, because that would load
 * their modules on every host.
 */
export const needNames = [
  ...featureNames,
  "SCTP",
  "NFS",
  "AppArmor",
  "cgroup v2",
  "drop monitor",
  "network cards",
] as const;

export type KernelNeed = (typeof needNames)[number];

export const IPPROTO_SCTP = 132;

/** Returns the required features that this kernel is missing, with their module names. */
export function unmetNeeds(
  needs: readonly KernelNeed[],
): readonly { readonly name: KernelNeed; readonly module: string }[] {
  const unknown = needs.find((need) => !needNames.includes(need));
  if (unknown !== undefined)
    throw new Error(
      `unknown kernel feature "${unknown}" in needsKernel(…); see test/support/kernel-needs.ts`,
    );
  const features = probeFeatures(
    needs.filter(
      (need) =>
        need !== "SCTP" &&
        need !== "NFS" &&
        need !== "AppArmor" &&
        need !== "cgroup v2" &&
        need !== "drop monitor" &&
        need !== "network cards",
    ),
    ruleSets,
  );
  return [
    ...features.filter(({ available }) => !available),
    ...(needs.includes("SCTP") && !hasSctp() ? [{ name: "SCTP", module: "sctp" } as const] : []),
    ...(needs.includes("NFS") && !hasNfs() ? [{ name: "NFS", module: "nfsd" } as const] : []),
    ...(needs.includes("AppArmor") && !existsSync("/sys/kernel/security/apparmor")
      ? [{ name: "AppArmor", module: "apparmor" } as const]
      : []),
    ...(needs.includes("cgroup v2") && !existsSync("/sys/fs/cgroup/cgroup.controllers")
      ? [{ name: "cgroup v2", module: "cgroup2" } as const]
      : []),
    ...(needs.includes("drop monitor") && spawnSync("modprobe", ["drop_monitor"]).status !== 0
      ? [{ name: "drop monitor", module: "drop_monitor" } as const]
      : []),
    ...(needs.includes("network cards") && !hasNetworkCards()
      ? [{ name: "network cards", module: cardModel } as const]
      : []),
  ];
}

function hasNfs(): boolean {
  return spawnSync("modprobe", ["--all", "nfsd", "nfsv4"]).status === 0;
}

function hasSctp(): boolean {
  try {
    sys.close(sys.socket(sys.AF_INET, sys.SOCK_STREAM, IPPROTO_SCTP));
    return true;
  } catch (error) {
    if (isKernelError(error)) return false;
    throw error;
  }
}
