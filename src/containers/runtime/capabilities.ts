import { readFileSync } from "node:fs";
import { WeftError } from "../../core/index.ts";
import type { CapabilityInit } from "./container-init.ts";

/** All capability names, indexed by capability number (include/uapi/linux/capability.h). */
export const capabilityNames: readonly string[] = split(`
  CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE
  NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT
  SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE
  AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ
  PERFMON BPF CHECKPOINT_RESTORE`);

/** Matches Docker's defaults (docs.docker.com, "Runtime privilege and Linux capabilities"). */
export const defaultCapabilities: readonly string[] = split(`
  AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID
  SETPCAP SETUID SYS_CHROOT`);

/**
 * Computes a container's capabilities, without the `CAP_` prefix. The lists are combined as in Docker (moby:
 * daemon/pkg/oci/caps/utils.go, TweakCapabilities):
 * - `ALL` in `add` grants every capability except those in `drop`.
 * - `ALL` in `drop` leaves only those in `add`.
 * - Otherwise, `drop` is removed from the defaults and then `add` is added.
 *
 * The result is limited to `own`, the capabilities that this process can grant. Throws INVALID_CAPABILITY if
 * a name is unknown or if `add` requests one outside `own`.
 */
export function capabilitiesOf(
  { add = [], drop = [] }: CapabilityInit,
  own: readonly string[] = ownCapabilities(),
): readonly string[] {
  const added = parseNames("CapAdd", add);
  const dropped = parseNames("CapDrop", drop);
  if (added.includes("ALL")) return own.filter((name) => !dropped.includes(name));
  const missing = added.find((name) => !own.includes(name));
  if (missing !== undefined) {
    throw new WeftError(
      "INVALID_CAPABILITY",
      `cannot add CAP_${missing}: the weft daemon does not have this capability`,
    );
  }
  const base = dropped.includes("ALL") ? [] : defaultCapabilities.filter((name) => !dropped.includes(name));
  return own.filter((name) => base.includes(name) || added.includes(name));
}

/** Returns the capabilities that this process can grant, i.e. its bounding set (capabilities(7)). */
export function ownCapabilities(): readonly string[] {
  const hex = /^CapBnd:\s*([0-9a-f]+)$/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1] ?? "0";
  const bits = BigInt(`0x${hex}`);
  return capabilityNames.filter((_name, number) => ((bits >> BigInt(number)) & 1n) === 1n);
}

function parseNames(option: string, texts: readonly string[]): readonly string[] {
  const names = texts.map((text) => text.toUpperCase().replace(/^CAP_/, ""));
  const unknown = names.find((name) => name !== "ALL" && !capabilityNames.includes(name));
  if (unknown === undefined) return names;
  throw new WeftError(
    "INVALID_CAPABILITY",
    `invalid ${option}: unknown capability: ${JSON.stringify(`CAP_${unknown}`)}`,
  );
}

function split(text: string): readonly string[] {
  return text.trim().split(/\s+/);
}
