import { type Family, familyOf, type IpAddress, minMtu, parseAddress, WeftError } from "../../core/index.ts";
import type { DriverOptions } from "./contract.ts";

/** Controls address conflict probing. Supported by all drivers that attach to a physical segment. */
export const conflictProbeOption = "weft.conflict_probe";

/** Whether to probe for conflicts before assigning an address. Defaults to true. Throws INVALID_OPTION. */
export function probesForConflicts(options: DriverOptions): boolean {
  return booleanOption(options, conflictProbeOption, true);
}

/** Throws UNKNOWN_OPTION for any option that is neither in `known` nor handled by weft itself. */
export function rejectUnknownOptions(driver: string, options: DriverOptions, known: readonly string[]): void {
  for (const name of Object.keys(options)) {
    if (known.includes(name) || name === conflictProbeOption) continue;
    const hint =
      known.length === 0 ? "This driver has no options" : `Valid options: ${[...known].sort().join(", ")}`;
    throw new WeftError(
      "UNKNOWN_OPTION",
      `unknown option ${JSON.stringify(name)} for driver ${driver}. ${hint}`,
    );
  }
}

/** Throws INVALID_IPAM_CONFIG if the network has more than one subnet per address family. */
export function rejectMultipleSubnets(
  driver: string,
  { pools }: { readonly pools: readonly { readonly family: Family }[] },
): void {
  if (new Set(pools.map(({ family }) => family)).size < pools.length)
    throw new WeftError("INVALID_IPAM_CONFIG", `${driver} driver doesn't support multiple subnets`);
}

/**
 * Parses a boolean like Go's strconv.ParseBool. An empty value means true, as with Docker's `-o name=`.
 * Throws INVALID_OPTION.
 */
export function booleanOption(options: DriverOptions, name: string, fallback: boolean): boolean {
  const text = options[name];
  if (text === undefined) return fallback;
  if (["1", "t", "T", "true", "TRUE", "True", ""].includes(text)) return true;
  if (["0", "f", "F", "false", "FALSE", "False"].includes(text)) return false;
  throw new WeftError(
    "INVALID_OPTION",
    `failed to parse ${name} value: ${JSON.stringify(text)} (must be true or false)`,
  );
}

/** Maximum veth MTU: ETH_MAX_MTU in linux/if_ether.h. */
const maxMtu = 65535;

/** Parses an MTU. Returns undefined (the kernel default) if 0 or unset. Throws INVALID_OPTION. */
export function mtuOption(options: DriverOptions, name: string, ipv6: boolean): number | undefined {
  const text = options[name];
  if (text === undefined || text === "0") return undefined;
  const min = ipv6 ? minMtu.ipv6 : minMtu.ipv4;
  const mtu = /^[0-9]{1,5}$/.test(text) ? Number(text) : -1;
  if (mtu < min || mtu > maxMtu) {
    throw new WeftError(
      "INVALID_OPTION",
      `invalid MTU number: ${text} (must be between ${min} and ${maxMtu})`,
    );
  }
  return mtu;
}

/** Parses an IP address of `family`. Returns undefined if unset or empty. Throws INVALID_OPTION. */
export function addressOption(options: DriverOptions, name: string, family: Family): IpAddress | undefined {
  const text = options[name] ?? "";
  if (text === "") return undefined;
  try {
    const address = parseAddress(text);
    if (familyOf(address) === family) return address;
  } catch {
    // Fall through to the error below.
  }
  throw new WeftError(
    "INVALID_OPTION",
    `invalid ${name} ${JSON.stringify(text)}: must be an IPv${family} address`,
  );
}

const nameCharacters = /^[A-Za-z0-9_][A-Za-z0-9_.@+-]*$/;

/** Parses an interface name of up to `maxLength` bytes (Linux allows 15). Throws INVALID_OPTION. */
export function interfaceNameOption(
  options: DriverOptions,
  name: string,
  maxLength: number,
): string | undefined {
  const text = options[name];
  if (text === undefined) return undefined;
  checkInterfaceName(text, name, maxLength);
  return text;
}

/** Parses the interface prefix (default `eth`), leaving room for two digits. Throws INVALID_OPTION. */
export function interfacePrefixOption(options: DriverOptions, name: string): string {
  const prefix = options[name] ?? "eth";
  checkInterfaceName(prefix, name, 13);
  return prefix;
}

/** Throws INVALID_OPTION if `text` isn't a valid interface name. `what` labels it in the error. */
export function checkInterfaceName(text: string, what: string, maxLength = 15): void {
  if (nameCharacters.test(text) && text.length <= maxLength) return;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid ${what} ${JSON.stringify(text)}: must be 1 to ${maxLength} characters (letters, digits and _ . @ + -), starting with a letter, digit or _`,
  );
}
