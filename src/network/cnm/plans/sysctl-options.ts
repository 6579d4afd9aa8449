import { WeftError } from "../../../core/index.ts";

/** Sysctl values keyed by path under /proc/sys, formatted as the kernel prints them. */
export type Sysctls = Readonly<Record<string, string>>;

/** Matches one component of a sysctl name. */
const part = /^[A-Za-z0-9_-]+$/;

/**
 * Validates a sandbox's sysctls, given in dotted form such as `net.ipv4.ip_unprivileged_port_start`. Throws
 * INVALID_OPTION if one is outside `net.` or the sandbox doesn't own its network namespace. Error messages
 * follow Docker's.
 */
export function sandboxSysctls(
  sysctls: Readonly<Record<string, string>>,
  { hostNetns, foreign }: { readonly hostNetns: boolean; readonly foreign: boolean },
): Sysctls {
  const checked = Object.entries(sysctls).map(([name, value]) => {
    const parts = name.split(".");
    const [first, , group, link] = parts;
    if (first !== "net" || parts.length < 3 || !parts.every((one) => part.test(one)))
      throw invalid(`sysctl ${quoted(name)} is not allowed: only net.* sysctls are supported`);
    if (hostNetns) throw invalid(`sysctl ${quoted(name)} not allowed in host network namespace`);
    if (foreign) throw invalid(`sysctl ${quoted(name)} not allowed in an existing network namespace`);
    const isPerLink = parts.length === 5 && (group === "conf" || group === "neigh");
    if (isPerLink && !["all", "default", "lo"].includes(link ?? "")) {
      throw invalid(
        `sysctl ${quoted(name)} is not allowed. Set per-interface sysctls with the ${endpointOption.sysctls} endpoint option`,
      );
    }
    return [parts.join("/"), normalizeValue(name, value)] as const;
  });
  return Object.fromEntries(checked);
}

/** Endpoint options for all drivers, named as in moby: daemon/libnetwork/netlabel/labels.go. */
export const endpointOption = {
  ifname: "com.docker.network.endpoint.ifname",
  sysctls: "com.docker.network.endpoint.sysctls",
} as const;

/** Placeholder for the interface name in a sysctl key. Docker's CLI converts it to lower case. */
const placeholder = "IFNAME";

export interface InterfaceSysctl {
  /** Returns the sysctl's path under /proc/sys for the given interface. */
  readonly keyFor: (ifname: string) => string;
  readonly value: string;
}

/**
 * Parses the value of {@link endpointOption}.sysctls, such as `net.ipv4.conf.IFNAME.log_martians=1,...`.
 * Throws INVALID_OPTION.
 */
export function interfaceSysctls(text: string): readonly InterfaceSysctl[] {
  if (text === "") return [];
  return text.split(",").map((one) => {
    const at = one.indexOf("=");
    const name = one.slice(0, at < 0 ? one.length : at).trim();
    const parts = name.split(".");
    const [net, family = "", , link] = parts;
    const isValid =
      at >= 0 &&
      parts.length === 5 &&
      net === "net" &&
      link?.toUpperCase() === placeholder &&
      ["ipv4", "ipv6", "mpls"].includes(family) &&
      parts.every((piece) => part.test(piece));
    if (!isValid) {
      throw invalid(
        `unrecognized network interface sysctl '${one}'; represent 'net.X.Y.ethN.Z=V' as 'net.X.Y.IFNAME.Z=V', 'X' must be 'ipv4', 'ipv6' or 'mpls'`,
      );
    }
    return {
      keyFor: (ifname) => parts.map((piece, i) => (i === 3 ? ifname : piece)).join("/"),
      value: normalizeValue(name, one.slice(at + 1)),
    };
  });
}

/** Normalizes a value to the kernel's output format, which separates fields with tabs. */
function normalizeValue(name: string, value: string): string {
  const normalized = value.trim().replace(/\s+/g, "\t");
  if (/^[\x21-\x7e\t]{1,255}$/.test(normalized)) return normalized;
  throw invalid(`invalid value for sysctl ${name}: ${quoted(value)} must be 1 to 255 printable characters`);
}

function quoted(text: string): string {
  return JSON.stringify(text);
}

function invalid(message: string): WeftError {
  return new WeftError("INVALID_OPTION", message);
}
