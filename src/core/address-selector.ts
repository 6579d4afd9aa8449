// A selector says at which of a node's addresses a service's port is open. It is an address, a subnet, or the name of an interface.
// Without a selector, the port is open at all addresses.

import { bitsOf, familyOf, isIpv6, isLinkLocal, isLoopback, parseAddress } from "./address.ts";
import { WeftError } from "./errors.ts";
import { addressPart, overlaps, type Prefix, parsePrefix, prefixOf } from "./prefix.ts";

/** A name needs a letter, so that a mistyped address does not count as one. IFNAMSIZ limits its length. */
const interfaceName = /^(?=.*[a-z])[\w.-]{1,15}$/i;

/** Returns the canonical text of a selector. Returns undefined for 0.0.0.0 and ::, which mean all addresses. Throws INVALID_PORT. */
export function parseSelector(text: string): string | undefined {
  const invalid = (advice: string, cause?: unknown) =>
    new WeftError("INVALID_PORT", `invalid host address ${JSON.stringify(text)}: ${advice}`, { cause });
  if (text === "localhost") throw invalid("write 127.0.0.1 or ::1");
  if (interfaceName.test(text)) return text;
  let subnet: Prefix;
  try {
    subnet = asSubnet(text);
  } catch (cause) {
    throw invalid("it should be an address, a subnet such as 10.0.0.0/24, or an interface's name", cause);
  }
  const address = addressPart(subnet);
  if (address.startsWith("::ffff:")) throw invalid("write it as an IPv4 address, without ::ffff:");
  if (isIpv6(address) && isLinkLocal(address)) throw invalid("use an address that is not link-local");
  if (text.includes("/")) return subnet;
  return address === "0.0.0.0" || address === "::" ? undefined : address;
}

/** Returns the subnet that a valid selector stands for. An address is a subnet of its own. Undefined for an interface. */
export function subnetOfSelector(selector: string): Prefix | undefined {
  return interfaceName.test(selector) ? undefined : asSubnet(selector);
}

function asSubnet(text: string): Prefix {
  return text.includes("/") ? parsePrefix(text) : prefixOf(parseAddress(text), bitsOf(familyOf(text)));
}

/** Whether two selectors may choose the same address on some node. Any interface may get any address, except a loopback address. */
export function selectorsMayMeet(one: string | undefined, other: string | undefined): boolean {
  if (one === undefined || other === undefined || one === other) return true;
  const [first, second] = [subnetOfSelector(one), subnetOfSelector(other)];
  if (first !== undefined && second !== undefined) return overlaps(first, second);
  const subnet = first ?? second;
  return subnet !== undefined && (one === "lo" || other === "lo" || !isLoopback(addressPart(subnet)));
}

/** Returns what precedes a port's number in `--publish`, such as `eth0:` or `[::1]:`. It is empty without a selector. */
export function selectorPrefix(selector: string | undefined): string {
  if (selector === undefined) return "";
  return selector.includes(":") ? `[${selector}]:` : `${selector}:`;
}
