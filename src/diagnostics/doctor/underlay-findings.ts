import { checkOf, type Finding } from "../../api/index.ts";
import type { HostFacts, Platform, WireLink } from "../../linux/facts/index.ts";
import type { Controller } from "../../network/cnm/index.ts";
import type { Underlay } from "../../network/drivers/index.ts";

/** A network attached to a physical segment. */
export interface UnderlayNetwork {
  readonly name: string;
  readonly underlay: Underlay;
  /** True if any container is connected to the network. */
  readonly joined: boolean;
}

/** Returns the networks that are attached to a physical segment. */
export function underlayNetworksOf(controller: Pick<Controller, "networks">): readonly UnderlayNetwork[] {
  return controller.networks().flatMap((network) => {
    const underlay = network.underlay();
    if (underlay === undefined) return [];
    return [{ name: network.name, underlay, joined: network.joined }];
  });
}

export type UnderlayFacts = Pick<HostFacts, "wireLink" | "hardwareLinks" | "platform">;

/** Checks each network's physical segment. If there are none, reports obstacles to using one. */
export function underlayFindings(
  facts: UnderlayFacts,
  networks: readonly UnderlayNetwork[],
): readonly Finding[] {
  const platform = facts.platform();
  if (networks.length === 0) return candidateFindings(facts, platform);
  return networks.flatMap((network) => networkFindings(facts, platform, network));
}

/** Reports only potential obstacles, since the user may never create an underlay network. */
function candidateFindings(facts: UnderlayFacts, platform: Platform | undefined): readonly Finding[] {
  const links = facts.hardwareLinks().flatMap((name) => facts.wireLink(name) ?? []);
  const wireless = links.filter(hasOneMacAddress);
  return [
    ...wireless.map(
      (link): Finding => ({
        ...checkOf("underlay", link.name),
        Level: "note",
        Found:
          "this wireless interface cannot be a macvlan parent or bridge port because access points accept only one MAC address per client",
        Advice: "use the ipvlan driver or a wired interface",
      }),
    ),
    ...(platform === undefined || links.length === 0
      ? []
      : [
          {
            ...checkOf("underlay", "machine"),
            Level: "note",
            Found: `${platform}: ${platformRules[platform].macs}`,
            Advice: `before you create a macvlan network: ${platformRules[platform].macAdvice}`,
          } satisfies Finding,
        ]),
  ];
}

function networkFindings(
  facts: UnderlayFacts,
  platform: Platform | undefined,
  network: UnderlayNetwork,
): readonly Finding[] {
  const { name, underlay } = network;
  const at = underlay.port ?? underlay.link;
  const finding = (what: string, Level: Finding["Level"], Found: string, Advice = ""): Finding => ({
    ...checkOf("network-underlay", `${name}: ${what}`),
    Level,
    Found,
    Advice,
  });
  const link = facts.wireLink(at);
  if (link === undefined) {
    const advice = "restore the interface. Run `weft drift --repair` to restore anything managed by weft";
    return [
      finding("link", "problem", `${at} does not exist, so the network has no external connectivity`, advice),
    ];
  }
  const checks: readonly (Pick<Finding, "Level" | "Found" | "Advice"> & { readonly what: string })[] = [
    linkCheck(link),
    ...wirelessCheck(link, underlay),
    ...platformCheck(platform, underlay),
    ...promiscuousCheck(link, network),
    ...mtuCheck(link, network),
  ];
  return checks.map(({ what, Level, Found, Advice }) => finding(what, Level, Found, Advice));
}

type Check = Pick<Finding, "Level" | "Found" | "Advice"> & { readonly what: string };

function linkCheck({ name, up, running }: WireLink): Check {
  const what = "link";
  if (!up)
    return {
      what,
      Level: "problem",
      Found: `${name} is down`,
      Advice: `ip link set ${name} up`,
    };
  if (!running)
    return {
      what,
      Level: "warning",
      Found: `${name} has no carrier: the cable is unplugged or the other end is down`,
      Advice: "check the cable and the switch or hypervisor port",
    };
  return { what, Level: "ok", Found: `${name} is up`, Advice: "" };
}

/**
 * Whether this is a Wi-Fi station in 3-address mode. Its frames have no field for a separate source MAC, so
 * the access point accepts only the station's own (IEEE 802.11, To DS).
 */
function hasOneMacAddress({ wireless }: WireLink): boolean {
  if (wireless === undefined || wireless.role === "access point") return false;
  return !wireless.fourAddress;
}

function wirelessCheck(link: WireLink, { sharesMac }: Underlay): readonly Check[] {
  if (link.wireless === undefined) return [];
  const what = "wireless";
  const role = link.wireless.role === "unknown" ? "interface" : link.wireless.role;
  if (!hasOneMacAddress(link) || sharesMac === true)
    return [
      {
        what,
        Level: "ok",
        Found: `${link.name} is a wireless ${role}, which this network can use`,
        Advice: "",
      },
    ];
  return [
    {
      what,
      Level: "problem",
      Found: `${link.name} is a wireless ${role}. Container traffic is dropped because the access point accepts only one MAC address per client`,
      Advice: "recreate the network with the ipvlan driver or on a wired interface",
    },
  ];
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

function platformCheck(platform: Platform | undefined, { sharesMac }: Underlay): readonly Check[] {
  if (platform === undefined) return [];
  const { macs, macAdvice, addresses, ipAdvice = "" } = platformRules[platform];
  const what = "machine";
  if (sharesMac !== true)
    return [{ what, Level: "warning", Found: `${platform}: ${macs}`, Advice: macAdvice }];
  if (addresses === undefined) return [];
  return [{ what, Level: "note", Found: `${platform}: ${addresses}`, Advice: ipAdvice }];
}

function promiscuousCheck(link: WireLink, { underlay, joined }: UnderlayNetwork): readonly Check[] {
  const isNeeded = underlay.promiscuous === "always" || (underlay.promiscuous !== undefined && joined);
  const what = "promiscuous mode";
  const { name, promiscuity, promiscuousFlag, master } = link;
  if (promiscuity > 0) {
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
    const Found = `on: ${name} also receives frames addressed to other hosts. Enabled by ${reasons.join("; ")}`;
    if (isNeeded) return [{ what, Level: "ok", Found, Advice: "" }];
    const Advice =
      "this network does not currently need promiscuous mode, which uses extra CPU on a busy LAN";
    return [{ what, Level: "note", Found, Advice }];
  }
  if (!isNeeded) return [];
  const Found = `off: ${name} does not receive frames addressed to containers`;
  const Advice =
    "another process disabled promiscuous mode. Run `weft drift --repair` to restore the network's interfaces, or run `ip link set " +
    `${name} promisc on\``;
  return [{ what, Level: "problem", Found, Advice }];
}

function mtuCheck({ name, mtu }: WireLink, { underlay }: UnderlayNetwork): readonly Check[] {
  if (underlay.mtu <= mtu) return [];
  return [
    {
      what: "MTU",
      Level: "problem",
      Found: `the MTU of ${name} (${mtu}) is lower than the network MTU (${underlay.mtu}), so large packets are dropped`,
      Advice: `raise the MTU if the switch supports it (ip link set ${name} mtu ${underlay.mtu}), or recreate the network with -o com.docker.network.driver.mtu=${mtu}`,
    },
  ];
}
