import { defineFindings, type Finding } from "../../api/index.ts";
import type { HostFacts, Platform, WireLink } from "../../linux/facts/index.ts";
import type { Controller } from "../../network/cnm/index.ts";
import type { Underlay } from "../../network/drivers/index.ts";

const finding = defineFindings({
  "underlay/wireless": () => [
    "note",
    "this wireless interface cannot be a macvlan parent or bridge port because access points accept only one MAC address per client",
    "use the ipvlan driver or a wired interface",
  ],
  "underlay/platform-filters-macs": (a: { platform: Platform }) => [
    "note",
    `${a.platform}: ${platformRules[a.platform].macs}`,
    `before you create a macvlan network: ${platformRules[a.platform].macAdvice}`,
  ],
  "network-underlay/link-missing": (a: { link: string }) => [
    "problem",
    `${a.link} does not exist, so the network has no external connectivity`,
    "restore the interface. Run `weft drift --repair` to restore anything managed by weft",
  ],
  "network-underlay/link-down": (a: { link: string }) => [
    "problem",
    `${a.link} is down`,
    `ip link set ${a.link} up`,
  ],
  "network-underlay/no-carrier": (a: { link: string }) => [
    "warning",
    `${a.link} has no carrier: the cable is unplugged or the other end is down`,
    "check the cable and the switch or hypervisor port",
  ],
  "network-underlay/link-up": (a: { link: string }) => ["ok", `${a.link} is up`],
  "network-underlay/wireless-ok": (a: { link: string; role: string }) => [
    "ok",
    `${a.link} is a wireless ${a.role}, which this network can use`,
  ],
  "network-underlay/wireless-single-mac": (a: { link: string; role: string }) => [
    "problem",
    `${a.link} is a wireless ${a.role}. Container traffic is dropped because the access point accepts only one MAC address per client`,
    "recreate the network with the ipvlan driver or on a wired interface",
  ],
  "network-underlay/mtu-too-low": (a: { link: string; mtu: number; networkMtu: number }) => [
    "problem",
    `the MTU of ${a.link} (${a.mtu}) is lower than the network MTU (${a.networkMtu}), so large packets are dropped`,
    `raise the MTU if the switch supports it (ip link set ${a.link} mtu ${a.networkMtu}), or recreate the network with -o com.docker.network.driver.mtu=${a.mtu}`,
  ],
  "network-underlay/platform-filters-macs": (a: { platform: Platform }) => [
    "warning",
    `${a.platform}: ${platformRules[a.platform].macs}`,
    platformRules[a.platform].macAdvice,
  ],
  "network-underlay/platform-filters-ips": (a: { platform: Platform }) => [
    "note",
    `${a.platform}: ${platformRules[a.platform].addresses}`,
    platformRules[a.platform].ipAdvice ?? "",
  ],
  "network-underlay/promiscuous": (a: Promiscuity) => ["ok", promiscuousText(a)],
  "network-underlay/promiscuous-unneeded": (a: Promiscuity) => [
    "note",
    promiscuousText(a),
    "this network does not currently need promiscuous mode, which uses extra CPU on a busy LAN",
  ],
  "network-underlay/promiscuous-off": (a: { link: string }) => [
    "problem",
    `off: ${a.link} does not receive frames addressed to containers`,
    `another process disabled promiscuous mode. Run \`weft drift --repair\` to restore the network's interfaces, or run \`ip link set ${a.link} promisc on\``,
  ],
});

/** A network attached to a physical segment. */
export interface UnderlayNetwork {
  readonly name: string;
  readonly underlay: Underlay;
  /** True if any container is connected to the network. */
  readonly joined: boolean;
}

export function underlayNetworksOf(controller: Pick<Controller, "networks">): readonly UnderlayNetwork[] {
  return controller.networks().flatMap((network) => {
    const underlay = network.underlay();
    if (underlay === undefined) return [];
    return [{ name: network.name, underlay, joined: network.joined }];
  });
}

export type UnderlayFacts = Pick<HostFacts, "wireLink" | "hardwareLinks" | "platform">;

/**
 * Checks the physical interfaces that networks use. If none is in use, checks the interfaces that a new
 * network could use.
 */
export function underlayFindings(
  facts: UnderlayFacts,
  networks: readonly UnderlayNetwork[],
): readonly Finding[] {
  const platform = facts.platform();
  if (networks.length === 0) return candidateFindings(facts, platform);
  return networks.flatMap((network) => networkFindings(facts, platform, network));
}

/** Notes host limitations that would affect a future macvlan or LAN-bridged network. */
function candidateFindings(facts: UnderlayFacts, platform: Platform | undefined): readonly Finding[] {
  const links = facts.hardwareLinks().flatMap((name) => facts.wireLink(name) ?? []);
  const wireless = links.filter(hasOneMacAddress);
  return [
    ...wireless.map((link) => finding("underlay/wireless", link.name)),
    ...(platform === undefined || links.length === 0
      ? []
      : [finding("underlay/platform-filters-macs", "machine", { platform })]),
  ];
}

function networkFindings(
  facts: UnderlayFacts,
  platform: Platform | undefined,
  network: UnderlayNetwork,
): readonly Finding[] {
  const { name, underlay } = network;
  const at = underlay.port ?? underlay.link;
  const link = facts.wireLink(at);
  if (link === undefined) return [finding("network-underlay/link-missing", `${name}: link`, { link: at })];
  return [
    linkCheck(`${name}: link`, link),
    ...wirelessCheck(`${name}: wireless`, link, underlay),
    ...platformCheck(`${name}: machine`, platform, underlay),
    ...promiscuousCheck(`${name}: promiscuous mode`, link, network),
    ...mtuCheck(`${name}: MTU`, link, network),
  ];
}

function linkCheck(subject: string, { name, up, running }: WireLink): Finding {
  if (!up) return finding("network-underlay/link-down", subject, { link: name });
  if (!running) return finding("network-underlay/no-carrier", subject, { link: name });
  return finding("network-underlay/link-up", subject, { link: name });
}

/**
 * Whether this is a Wi-Fi station in 3-address mode. Its frames have no field for a separate source MAC, so
 * the access point accepts only the station's own (IEEE 802.11, To DS).
 */
function hasOneMacAddress({ wireless }: WireLink): boolean {
  if (wireless === undefined || wireless.role === "access point") return false;
  return !wireless.fourAddress;
}

function wirelessCheck(subject: string, link: WireLink, { sharesMac }: Underlay): readonly Finding[] {
  if (link.wireless === undefined) return [];
  const role = link.wireless.role === "unknown" ? "interface" : link.wireless.role;
  if (!hasOneMacAddress(link) || sharesMac === true)
    return [finding("network-underlay/wireless-ok", subject, { link: link.name, role })];
  return [finding("network-underlay/wireless-single-mac", subject, { link: link.name, role })];
}

interface PlatformRules {
  /** How the platform treats frames from MAC addresses it didn't assign. */
  readonly macs: string;
  readonly macAdvice: string;
  /** How the platform treats packets from IP addresses it didn't assign. Unset if it allows them. */
  readonly addresses?: string;
  readonly ipAdvice?: string;
}

const dropsMacs = "the provider drops frames from MAC addresses it did not assign";
const dropsAddresses = "the provider drops packets from IP addresses not assigned to the interface";

/** Documented anti-spoofing behavior of cloud providers and hypervisors. */
const platformRules: Readonly<Record<Platform, PlatformRules>> = {
  "Amazon EC2": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in l3 or l2 mode with addresses assigned to the interface",
    addresses: dropsAddresses,
    ipAdvice:
      "assign the container IPs to the interface as secondary addresses or a prefix. Alternatively, use l3 mode, disable the source/destination check and add routes to this instance",
  },
  "Google Compute Engine": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in l3 mode with addresses from an alias IP range",
    addresses: dropsAddresses,
    ipAdvice:
      "assign the instance an alias IP range for containers, or enable IP forwarding and add routes to this instance",
  },
  "Microsoft Azure": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in l3 mode with addresses assigned to the interface",
    addresses: dropsAddresses,
    ipAdvice:
      "add the container IPs to the interface's IP configurations, or enable IP forwarding and add a route table",
  },
  "Hyper-V": {
    macs: "the virtual switch drops frames from MAC addresses other than the adapter's",
    macAdvice:
      "enable MAC address spoofing on the adapter (Set-VMNetworkAdapter -MacAddressSpoofing On), or use ipvlan",
  },
  DigitalOcean: {
    macs: dropsMacs,
    macAdvice: "use ipvlan in l3 mode and add routes. Bridge and macvlan networks cannot reach other hosts",
    addresses: dropsAddresses,
    ipAdvice: "use a bridge network with published ports so that traffic uses the host's IP addresses",
  },
  OpenStack: {
    macs: "port security drops frames from MAC addresses other than the port's own",
    macAdvice:
      "add the container MAC and IP addresses to the port's allowed address pairs, or disable port security",
    addresses: "port security drops packets from addresses other than the port's own",
    ipAdvice: "add the container IPs to the port's allowed address pairs",
  },
  "Oracle Cloud": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in l3 mode with addresses assigned to the VNIC",
    addresses: dropsAddresses,
    ipAdvice:
      "assign the container IPs to the VNIC as secondary addresses, or enable 'skip source/destination check' and add routes",
  },
  "Alibaba Cloud": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in l3 mode with addresses assigned to the interface",
    addresses: dropsAddresses,
    ipAdvice:
      "assign the container IPs to the interface as secondary addresses, or add routes to this instance",
  },
  "Hetzner Cloud": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in l3 mode, and add private network routes that point to this server",
    addresses: "private networks only forward packets that match a configured route",
    ipAdvice: "add a route for the container subnet to the private network, with this server as the gateway",
  },
  VMware: {
    macs: "the virtual switch drops frames from MAC addresses other than the adapter's, unless the port group allows them",
    macAdvice:
      "allow forged transmits on the port group (and promiscuous mode if MAC learning is unavailable), or use ipvlan",
  },
  VirtualBox: {
    macs: "the bridged adapter drops frames for other MAC addresses unless promiscuous mode is allowed",
    macAdvice: "set the adapter's promiscuous mode to allow all, or use ipvlan",
  },
};

function platformCheck(
  subject: string,
  platform: Platform | undefined,
  { sharesMac }: Underlay,
): readonly Finding[] {
  if (platform === undefined) return [];
  if (sharesMac !== true) return [finding("network-underlay/platform-filters-macs", subject, { platform })];
  if (platformRules[platform].addresses === undefined) return [];
  return [finding("network-underlay/platform-filters-ips", subject, { platform })];
}

function promiscuousCheck(
  subject: string,
  link: WireLink,
  { underlay, joined }: UnderlayNetwork,
): readonly Finding[] {
  const isNeeded = underlay.promiscuous === "always" || (underlay.promiscuous !== undefined && joined);
  const { name, promiscuity, promiscuousFlag, master } = link;
  const reason = isNeeded ? "network-underlay/promiscuous" : "network-underlay/promiscuous-unneeded";
  if (promiscuity > 0)
    return [finding(reason, subject, { link: name, promiscuity, promiscuousFlag, master })];
  return isNeeded ? [finding("network-underlay/promiscuous-off", subject, { link: name })] : [];
}

type Promiscuity = {
  link: string;
  promiscuity: number;
  promiscuousFlag: boolean;
  master: string | undefined;
};

function promiscuousText({ link, promiscuity, promiscuousFlag, master }: Promiscuity): string {
  const users = [
    ...(master === undefined ? [] : [`membership in ${master}`]),
    ...(promiscuousFlag ? ["the promisc flag set by a user or process"] : []),
  ];
  const reasons =
    users.length >= promiscuity
      ? users
      : [
          ...users,
          `${promiscuity - users.length} other sources, such as a passthru interface, a packet capture, or a NIC with limited address filtering`,
        ];
  return `on: ${link} also receives frames addressed to other hosts. Enabled by ${reasons.join("; ")}`;
}

function mtuCheck(
  subject: string,
  { name, mtu }: WireLink,
  { underlay }: UnderlayNetwork,
): readonly Finding[] {
  if (underlay.mtu <= mtu) return [];
  return [finding("network-underlay/mtu-too-low", subject, { link: name, mtu, networkMtu: underlay.mtu })];
}
