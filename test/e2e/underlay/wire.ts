import type { SubnetConfig } from "../../../src/network/ipam/index.ts";
import type { TestNetns } from "../../support/netns-fixture.ts";
import type { PlainAddresses } from "../sandbox-addresses.ts";
import type { TestHost } from "../test-host.ts";
import { until } from "../until.ts";
import { hasLinkLocal, setSysctl } from "../uplink.ts";

/** The external host's addresses on the test LAN. */
export const outsideAddresses: PlainAddresses = { ipv4: "192.0.2.2", ipv6: "2001:db8::2" };
/** The weft host's addresses on the test LAN. */
export const hostAddresses: PlainAddresses = { ipv4: "192.0.2.1", ipv6: "2001:db8::1" };

/** The LAN's subnets, with the IP ranges that weft allocates from. */
export const subnets: readonly SubnetConfig[] = [
  { subnet: "192.0.2.0/24", ipRange: "192.0.2.128/25" },
  { subnet: "2001:db8::/64", ipRange: "2001:db8::8000/113" },
];

/** The host's uplink interface and the switch port that it connects to. */
export const uplink = "up0";
const port = "port0";
const uplinkMac = "02:00:00:00:01:01";
/** The switch's bridge interface, which also holds the external host's addresses. */
export const switchLink = "sw";

/** Connects the host's `up0` to a switch in the `outside` namespace. */
export async function joinToSwitch({ netns, outside }: Pick<TestHost, "netns" | "outside">): Promise<void> {
  outside.exec("ip", "link", "add", switchLink, "type", "bridge", "mcast_snooping", "0");
  const far = ["peer", "name", port, "netns", outside.path];
  // Use a fixed index and MAC address, so that a recreated link looks like the same NIC.
  netns.exec("ip", "link", "add", uplink, "index", "1000", "address", uplinkMac, "type", "veth", ...far);
  outside.exec("ip", "link", "set", port, "master", switchLink, "up");
  bringUp(outside, switchLink, outsideAddresses);
  bringUp(netns, uplink, hostAddresses);
  await until("the uplink is up", () => hasLinkLocal(netns, uplink) && hasLinkLocal(outside, switchLink));
}

/** Enables or disables hairpin mode on the host's switch port. */
export function setHairpin({ outside }: Pick<TestHost, "outside">, hairpin: boolean): void {
  outside.exec("ip", "link", "set", port, "type", "bridge_slave", "hairpin", hairpin ? "on" : "off");
}

/** Assigns addresses to a link, without duplicate address detection, and brings it up. */
export function bringUp(where: TestNetns, link: string, { ipv4, ipv6 }: PlainAddresses): void {
  setSysctl(where, `net/ipv6/conf/${link}/accept_dad`, "0");
  where.exec("ip", "address", "add", `${ipv4}/24`, "dev", link);
  where.exec("ip", "address", "add", `${ipv6}/64`, "dev", link, "nodad");
  where.exec("ip", "link", "set", link, "up");
}

export interface LinkState {
  readonly address: string;
  readonly mtu: number;
  /** The promiscuous mode reference count. */
  readonly promiscuity: number;
}

export function linkState(where: TestNetns, link: string): LinkState {
  const text = where.exec("ip", "-json", "-details", "link", "show", "dev", link);
  const [found] = JSON.parse(text) as readonly LinkState[]; // ip -json
  if (found === undefined) throw new Error(`no link ${link}`);
  return found;
}
