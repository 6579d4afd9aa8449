// A selector picks which of a node's addresses a service port is published on. It can be an IP address, a
// subnet or an interface name. Without a selector, the port is published on all addresses.

import { bitsOf, familyOf, isIpv6, isLinkLocal, isLoopback, parseAddress } from "./address.ts";
import { WeftError } from "./errors.ts";
import { addressPart, overlaps, type Prefix, parsePrefix, prefixOf } from "./prefix.ts";

/** Requires a letter, so a mistyped IP isn't read as an interface name. IFNAMSIZ limits the length. */
const interfaceName = /^(?=.*[a-z])[\w.-]{1,15}$/i;

/** Canonicalizes a selector. Returns undefined for 0.0.0.0 and ::. Throws INVALID_PORT. */
export function parseSelector(text: string): string | undefined {
  const invalid = (advice: string, cause?: unknown) =>
    new WeftError("INVALID_PORT", `invalid host address ${JSON.stringify(text)}: ${advice}`, { cause });
  if (text === "localhost") throw invalid("use 127.0.0.1 or ::1");
  if (interfaceName.test(text)) return text;
  let subnet: Prefix;
  try {
    subnet = parseBlock(text);
  } catch (cause) {
    throw invalid("must be an IP address, a subnet such as 10.0.0.0/24, or an interface name", cause);
  }
  const address = addressPart(subnet);
  if (address.startsWith("::ffff:")) throw invalid("use the IPv4 address without the ::ffff: prefix");
  if (isIpv6(address) && isLinkLocal(address)) throw invalid("link-local addresses are not supported");
  if (text.includes("/")) return subnet;
  return address === "0.0.0.0" || address === "::" ? undefined : address;
}

/** Returns a valid selector's subnet (/32 or /128 for an address), or undefined for an interface. */
export function subnetOfSelector(selector: string): Prefix | undefined {
  return interfaceName.test(selector) ? undefined : parseBlock(selector);
}

/** Parses a subnet or a single address. Throws INVALID_PREFIX or INVALID_ADDRESS. */
export function parseBlock(text: string): Prefix {
  return text.includes("/") ? parsePrefix(text) : prefixOf(parseAddress(text), bitsOf(familyOf(text)));
}

/** Whether two selectors could match the same address. An interface may have any non-loopback IP. */
export function selectorsMayOverlap(one: string | undefined, other: string | undefined): boolean {
  if (one === undefined || other === undefined || one === other) return true;
  const [first, second] = [subnetOfSelector(one), subnetOfSelector(other)];
  if (first !== undefined && second !== undefined) return overlaps(first, second);
  const subnet = first ?? second;
  return subnet !== undefined && (one === "lo" || other === "lo" || !isLoopback(addressPart(subnet)));
}

/** Formats a selector as a `--publish` prefix, such as `eth0:` or `[::1]:`. Empty if there is none. */
export function selectorPrefix(selector: string | undefined): string {
  if (selector === undefined) return "";
  return selector.includes(":") ? `[${selector}]:` : `${selector}:`;
}
