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
          "wireless: the access point accepts one MAC address for each station, so the link cannot be the parent of macvlan networks or a port of a bridge",
        Advice: "use driver ipvlan, or a wired link",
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
    const advice = "restore the interface; `weft drift --repair` restores weft's own part";
    return [finding("link", "problem", `${at} does not exist: the network cannot reach the outside`, advice)];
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
      Found: `${name} has no carrier: no cable is plugged in, or the other end is down`,
      Advice: "check the cable and the port of the switch or hypervisor",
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
      Found: `${link.name} is a wireless ${role}: the access point accepts one MAC address for each station, so it drops frames of sandboxes`,
      Advice: "create the network again with driver ipvlan, or on a wired link",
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

const dropsMacs = "its network drops frames from MAC addresses that it did not assign";
const dropsAddresses = "its network drops packets from addresses that it did not assign to the interface";

/** Documented anti-spoofing behavior of cloud providers and hypervisors. */
const platformRules: Readonly<Record<Platform, PlatformRules>> = {
  "Amazon EC2": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in mode l3 or l2, with addresses that are assigned to the interface",
    addresses: dropsAddresses,
    ipAdvice:
      "assign the sandboxes' addresses to the interface, as secondary addresses or as a prefix; or use mode l3, turn the source/destination check off and add routes to this instance",
  },
  "Google Compute Engine": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in mode l3, with addresses of an alias IP range",
    addresses: dropsAddresses,
    ipAdvice:
      "give the instance an alias IP range for the sandboxes; or turn IP forwarding on and add routes to this instance",
  },
  "Microsoft Azure": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in mode l3, with addresses that are assigned to the interface",
    addresses: dropsAddresses,
    ipAdvice:
      "add the sandboxes' addresses to the interface's IP configurations; or turn IP forwarding on and add a route table",
  },
  "Hyper-V": {
    macs: "its switch drops frames from MAC addresses other than the adapter's own",
    macAdvice:
      "turn MAC address spoofing on for the adapter (Set-VMNetworkAdapter -MacAddressSpoofing On), or use ipvlan",
  },
  DigitalOcean: {
    macs: dropsMacs,
    macAdvice: "use ipvlan in mode l3, and routes; bridges and macvlan networks cannot reach other machines",
    addresses: dropsAddresses,
    ipAdvice: "use a bridge network with published ports, so that packets have the host's own addresses",
  },
  OpenStack: {
    macs: "port security drops frames from MAC addresses other than the port's own",
    macAdvice:
      "add the sandboxes' MAC and IP addresses to the port's allowed address pairs, or turn its port security off",
    addresses: "port security drops packets from addresses other than the port's own",
    ipAdvice: "add the sandboxes' addresses to the port's allowed address pairs",
  },
  "Oracle Cloud": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in mode l3, with addresses that are assigned to the VNIC",
    addresses: dropsAddresses,
    ipAdvice:
      "assign the sandboxes' addresses to the VNIC as secondary addresses; or turn on 'skip source/destination check' and add routes",
  },
  "Alibaba Cloud": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in mode l3, with addresses that are assigned to the interface",
    addresses: dropsAddresses,
    ipAdvice:
      "assign the sandboxes' addresses to the interface as secondary addresses, or add routes to this instance",
  },
  "Hetzner Cloud": {
    macs: dropsMacs,
    macAdvice: "use ipvlan in mode l3, and add routes of the private network to this server",
    addresses: "its private networks forward packets only by their own routes",
    ipAdvice: "add a route for the sandboxes' subnet to the private network, with this server as gateway",
  },
  VMware: {
    macs: "its switch drops frames from MAC addresses other than the adapter's own, unless its port group allows them",
    macAdvice:
      "let the port group accept forged transmits, and promiscuous mode if it has no MAC learning; or use ipvlan",
  },
  VirtualBox: {
    macs: "its bridged adapter drops frames for other MAC addresses, unless promiscuous mode is allowed",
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
      ...(master === undefined ? [] : [`${master}, whose port it is`]),
      ...(promiscuousFlag ? ["the interface's own flag, which a user or a program has set"] : []),
    ];
    const reasons =
      users.length >= promiscuity
        ? users
        : [
            ...users,
            `${promiscuity - users.length} other users, such as a passthru interface, a packet capture, or a card that can filter only a few addresses`,
          ];
    const Found = `on: ${name} receives frames for other machines too, because of ${reasons.join("; ")}`;
    if (isNeeded) return [{ what, Level: "ok", Found, Advice: "" }];
    const Advice =
      "the network does not need it now, and it costs CPU time if many frames are for other machines";
    return [{ what, Level: "note", Found, Advice }];
  }
  if (!isNeeded) return [];
  const Found = `off: ${name} does not receive frames for sandboxes`;
  const Advice =
    "another program turned it off: `weft drift --repair` restores the network's links; to do it by hand, run `ip link set " +
    `${name} promisc on\``;
  return [{ what, Level: "problem", Found, Advice }];
}

function mtuCheck({ name, mtu }: WireLink, { underlay }: UnderlayNetwork): readonly Check[] {
  if (underlay.mtu <= mtu) return [];
  return [
    {
      what: "MTU",
      Level: "problem",
      Found: `${name} has an MTU of ${mtu} bytes, and the network one of ${underlay.mtu}: larger packets are lost`,
      Advice: `raise it (ip link set ${name} mtu ${underlay.mtu}; the switch has to support this too), or create the network again with -o com.docker.network.driver.mtu=${mtu}`,
    },
  ];
}
