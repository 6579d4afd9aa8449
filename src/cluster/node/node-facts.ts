import { createSocket } from "node:dgram";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { isIP } from "node:net";
import { availableParallelism, totalmem } from "node:os";
import { type Controller, namedMachines } from "../../cnm/index.ts";
import {
  addressPart,
  contains,
  hostArchitecture,
  type IpAddress,
  isIpv4,
  isLinkLocal,
  isLoopback,
  leastMtu,
  lengthOf,
  type Prefix,
  parseAddress,
  WeftError,
  weftVersion,
} from "../../core/index.ts";
import { addressPrefix, type HostFacts, usedPrefixes } from "../../facts/index.ts";
import { wireguardLink } from "../../kernel/index.ts";
import { isRoutable } from "../manager/checked-facts.ts";
import { mostUsedPrefixes, type NodeFacts } from "../protocol.ts";
import { publicKeyOf } from "../wireguard/keys.ts";
import type { ChosenAddresses, MemberRecord } from "./member-record.ts";
import { type NodeNetwork, socketNetwork } from "./node-network.ts";
import type { NodeRecords } from "./node-records.ts";
import { summarise, withoutNested } from "./summarise.ts";

/** Read once: the memory of a virtual machine may change all the time, and all nodes would hear of each change. */
const machine = { architecture: hostArchitecture, memory: totalmem(), cpus: availableParallelism() };

/** The parts of a host that {@link nodeFacts} asks. */
export interface FactSources {
  readonly facts: HostFacts;
  /** Default: the machine's own. */
  readonly network?: NodeNetwork;
  /** The name servers in the daemon's configuration. */
  readonly nameservers?: readonly IpAddress[];
  /** Without it, the host's own networks and sandboxes are left out. */
  readonly controller?: Pick<Controller, "networks" | "sandboxes">;
  /** Without them, all overlay networks are left out. */
  readonly records?: Pick<NodeRecords, "networks">;
}

/**
 * Returns what this host tells the managers about itself. It prefers the oldest of the addresses that it has chosen before, so it comes
 * back from an address that it took while a link was down. Throws INVALID_OPTION.
 */
export async function nodeFacts(
  sources: FactSources,
  { advertise, dataPath, manager, management, wireguard, chosen = [] }: Partial<MemberRecord>,
): Promise<NodeFacts> {
  const { facts, network = socketNetwork } = sources;
  const own = new Map<string, IpAddress>(facts.hostAddresses().map(({ address }) => [address, address]));
  const kept = (kind: keyof ChosenAddresses) => chosen.flatMap((one) => own.get(one[kind]) ?? []).at(0);
  const other = management === undefined ? manager?.host : undefined; // a manager's own address says nothing
  // With WireGuard, the advertised address may be that of a router which forwards the port.
  const ofRouter =
    wireguard && advertise && isIP(advertise) && !own.has(parseAddress(advertise))
      ? parseAddress(advertise)
      : undefined;
  const Address = kept("Address") ?? (await chooseOwnAddress(facts, ofRouter ? undefined : advertise, other));
  const DataAddress =
    kept("DataAddress") ?? (dataPath === undefined ? Address : await chooseOwnAddress(facts, dataPath));
  const Subnets = [...new Set(facts.hostSubnets().map(({ subnet }) => subnet))].sort();
  return {
    Hostname: network.hostname(),
    Version: weftVersion,
    Address,
    DataAddress,
    Subnets,
    Used: usedOf(sources),
    Mtu: wireguard ? wireguardMtuOf(facts, Address) : linkMtuOf(facts, DataAddress),
    ...(wireguard && {
      Wireguard: {
        Key: publicKeyOf(wireguard.privateKey),
        Port: wireguard.port,
        Addresses: outerAddresses(facts, Address, ofRouter),
      },
    }),
    HasEtcd: network.hasEtcd(),
    Machine: machine,
  };
}

/** Returns where other machines may reach this host. The address of the other family lets a node with only that one in. */
function outerAddresses(facts: HostFacts, own: IpAddress, ofRouter: IpAddress | undefined): IpAddress[] {
  const ofOtherFamily = facts.wayOut(isIpv4(own) ? 6 : 4)?.source;
  return [
    ...(ofRouter ? [ofRouter] : []),
    own,
    ...(ofOtherFamily && isRoutable(ofOtherFamily) ? [ofOtherFamily] : []),
  ];
}

/**
 * Returns what overlay networks have to avoid on this host. That includes its other networks, and each overlay network that still has
 * containers here although a restore has taken it from the managers' records.
 */
function usedOf({ facts, nameservers = [], controller, records }: FactSources): NodeFacts["Used"] {
  const { taken, routed } = usedPrefixes(facts, nameservers);
  const isForgotten = (network: string) => records?.networks.every(({ id }) => id !== network);
  const pools = (controller?.networks() ?? [])
    .filter((network) => network.info().scope === "local" || (network.joined && isForgotten(network.id)))
    .flatMap((network) => network.info().pools.map(({ pool }) => pool))
    .filter((pool) => lengthOf(pool) > 0); // a network without IPAM has all addresses
  const named = controller === undefined ? [] : machinesOutside(controller);
  return {
    taken: summarise(withoutNested(taken), mostUsedPrefixes),
    routed: summarise([...routed, ...pools, ...named], mostUsedPrefixes),
  };
}

/** Returns the machines that this host's sandboxes name. An address of a network is a container's, and no news to the managers. */
function machinesOutside(controller: Pick<Controller, "networks" | "sandboxes">): readonly Prefix[] {
  const subnets = controller
    .networks()
    .flatMap((network) => network.info().pools.map(({ pool }) => pool))
    .filter((pool) => lengthOf(pool) > 0);
  return controller
    .sandboxes()
    .flatMap((sandbox) => namedMachines(sandbox.info()))
    .filter((address) => !isLoopback(address) && !subnets.some((subnet) => contains(subnet, address)))
    .map(addressPrefix);
}

/** How many choices of addresses a node remembers. */
const mostChoices = 4;

/** Returns {@link MemberRecord.chosen} after the host has told `facts`. */
export function withChoice(
  chosen: readonly ChosenAddresses[],
  { Address, DataAddress }: NodeFacts,
): readonly ChosenAddresses[] {
  const isKnown = chosen.some((one) => one.Address === Address && one.DataAddress === DataAddress);
  return isKnown ? chosen : [...chosen, { Address, DataAddress }].slice(-mostChoices);
}

/**
 * Returns the address at which the other nodes reach this host. `wanted` is what the user chose: an address of this host,
 * or the name of a link of this host. Without a choice, the result is the address from which the host reaches `manager`, or the host's
 * only address. Throws INVALID_OPTION.
 */
async function chooseOwnAddress(
  facts: HostFacts,
  wanted: string | undefined,
  manager?: string,
): Promise<IpAddress> {
  if (wanted !== undefined) return readWanted(facts, wanted);
  const source = manager === undefined ? facts.wayOut(4)?.source : await sourceTo(manager);
  if (source !== undefined) return source;
  const all = addressesToOthers(facts);
  const choices = all.some(isIpv4) ? all.filter(isIpv4) : all;
  const [only] = choices;
  if (only !== undefined && choices.length === 1) return only;
  const found = choices.length === 0 ? "no address" : `several addresses (${choices.join(", ")})`;
  throw new WeftError(
    "INVALID_OPTION",
    `this host has ${found}: choose the one that the other hosts reach with --advertise-addr`,
  );
}

/** Returns the addresses of the host's links to other machines. */
function addressesToOthers(facts: HostFacts): readonly IpAddress[] {
  const links = new Set(facts.hostSubnets().flatMap(({ link }) => link ?? []));
  links.delete(wireguardLink);
  return [...links]
    .flatMap((link) => facts.addressesOn(link).map(addressPart))
    .filter((one) => !isLinkLocal(one));
}

/** Returns the MTU in bytes of the link with one of this host's addresses. */
export function linkMtuOf(facts: HostFacts, address: IpAddress): number {
  const links = new Set(facts.hostSubnets().flatMap(({ link }) => link ?? []));
  const link = [...links].find((name) => facts.addressesOn(name).some((one) => addressPart(one) === address));
  const mtu = link === undefined ? undefined : facts.link(link)?.mtu;
  return Math.max(leastMtu.ipv6, mtu ?? ethernetMtu);
}

const ethernetMtu = 1500;
/** The headers of IPv6, UDP and WireGuard, and its authentication tag, in bytes. Over IPv4, the 20 spare ones leave room for PPPoE. */
const wireguardBytes = 40 + 8 + 16 + 16;

/** Returns the MTU in bytes for WireGuard on the link with one of this host's addresses. On a very narrow link, the kernel sends fragments. */
export function wireguardMtuOf(facts: HostFacts, address: IpAddress): number {
  return Math.max(leastMtu.ipv6, linkMtuOf(facts, address) - wireguardBytes);
}

function readWanted(facts: HostFacts, wanted: string): IpAddress {
  const [first] = facts.addressesOn(wanted);
  if (first !== undefined) return addressPart(first);
  const address = facts.hostAddresses().find((one) => one.address === wanted)?.address;
  if (address !== undefined) return address;
  throw new WeftError(
    "INVALID_OPTION",
    `this host has no address or interface ${wanted}: it has ${addressesToOthers(facts).join(", ")}`,
  );
}

/** Asks the kernel from which address it would send to a host. Sends nothing. Returns undefined if there is no way. */
async function sourceTo(host: string): Promise<IpAddress | undefined> {
  try {
    const { address, family } = await lookup(host, { verbatim: false }); // IPv4 first, as most clusters have
    const socket = createSocket(family === 6 ? "udp6" : "udp4");
    try {
      socket.connect(1, address);
      await once(socket, "connect");
      return parseAddress(socket.address().address);
    } finally {
      socket.close();
    }
  } catch {
    return undefined; // the join reports that the manager cannot be reached
  }
}
