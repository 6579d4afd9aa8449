import {
  addressPart,
  contains,
  deepEqual,
  familyOf,
  type Id,
  type InterfaceAddress,
  type IpAddress,
  ipv4FromMac,
  isIpv4,
  isNodeMac,
  type MacAddress,
  macFromIpv4,
  macFromIpv6,
  nodeMac,
  WeftError,
} from "../../core/index.ts";
import type { Wanted } from "../../reconciler/index.ts";
import type { JoinAnswer } from "../answers.ts";
import { BridgeDriver } from "../bridge/bridge-driver.ts";
import { type BridgeFacts, readForwarding } from "../bridge/facts.ts";
import { hostLinkName } from "../bridge/plan.ts";
import type {
  AddressingNeeds,
  DriverBridging,
  DriverCapabilities,
  DriverCluster,
  DriverEndpoint,
  DriverJoin,
  DriverNetwork,
  DriverPorts,
  EndpointAnswer,
  HostPart,
} from "../contract.ts";
import { closedPort } from "../firewall/closed-overlays.ts";
import { nodeGuardObjects } from "../firewall/overlay-guard.ts";
import { localRoutes } from "../firewall/published-ports.ts";
import { NativeDriver } from "../native-driver.ts";
import { refuseMultipleSubnets } from "../options.ts";
import { refuseMissing } from "../parent/index.ts";
import { planEncryption } from "./encryption.ts";
import { type OverlayAnswer, type OverlayFacts, overlayAnswerOf } from "./facts.ts";
import { checkOverlayOptions, isClosed, isEncrypted } from "./options.ts";
import { asBridgeNetwork, planRemote, planTunnel } from "./plan.ts";
import { planPortHolders } from "./port-holders.ts";
import { planWireguard } from "./wireguard.ts";

/**
 * The overlay driver. An overlay network is a bridge network that spans hosts: on each host, a bridge with a VXLAN link
 * as one more port. The host's own address in the network is the gateway of its sandboxes.
 *
 * A host has a record of every overlay network of its cluster, but needs the bridge only for endpoints of its own. So
 * the endpoints want the network's part of the host, and it is there from the first endpoint to the last.
 */
export class OverlayDriver extends NativeDriver {
  readonly name = "overlay";
  readonly capabilities: DriverCapabilities = {
    scope: "global",
    needsAddresses: true,
    single: false,
    names: true,
    forwards: true,
    hostNetns: false,
    imperative: false,
  };
  readonly ports: DriverPorts = {
    publishing: (network) => this.#bridge.ports.publishing(bridged(network)),
    plan: (network, publication) => this.#bridge.ports.plan(bridged(network), publication),
  };
  readonly bridging: DriverBridging = {
    bridgeOf: (network) => {
      const { bridge, node } = overlayAnswerOf(network);
      return { name: bridge, nodeMac: nodeMac(node.number) };
    },
    portOf: hostLinkName,
  };
  readonly cluster: DriverCluster = {
    planRemoteEndpoint: planRemote,
    isClosed,
    enterMesh: (network) => this.#joinHost(network, network.id),
    leaveMesh: (network) => this.#facts.leaveNetwork(network, network.id),
    planMesh: (network, hostAddresses) => [
      ...this.#hostPart(network, hostAddresses),
      { object: localRoutes(overlayAnswerOf(network).bridge) },
    ],
    planHost: (part) => this.#planHost(part),
  };
  readonly #bridge: BridgeDriver;
  readonly #host: BridgeFacts;
  readonly #facts: OverlayFacts;
  /** The networks' parts of this host, by network and by this host's addresses in it. */
  readonly #hostParts = new WeakMap<DriverNetwork, Map<string, readonly Wanted[]>>();

  constructor(host: BridgeFacts, facts: OverlayFacts) {
    super();
    this.#bridge = new BridgeDriver(host);
    this.#host = host;
    this.#facts = facts;
  }

  checkNetwork(network: Pick<DriverNetwork, "options" | "ipv4" | "ipv6" | "internal">): AddressingNeeds {
    checkOverlayOptions(network, this.#facts.node());
    return { skipGateway: [4, 6] }; // each host has an address of its own
  }

  /** Throws FEATURE_MISSING, and the errors of {@link BridgeDriver.createNetwork}. */
  override async createNetwork(
    network: Omit<DriverNetwork, "answer">,
    others: readonly DriverNetwork[],
  ): Promise<OverlayAnswer> {
    refuseMultipleSubnets(this.name, network);
    for (const feature of ["vxlan", "nftables bridge"] as const)
      refuseMissing(feature, "an overlay network", this.#host.parents);
    if (isEncrypted(network)) refuseMissing("ESP", "an encrypted network", this.#host.parents);
    const node = this.#facts.node();
    const answer = await this.#bridge.createNetwork(asBridgeNetwork(network, node), others);
    return { ...answer, mac: nodeMac(node.number), node };
  }

  /** This node's facts may change, and until the network is on this host, so may the way in which the host forwards. */
  refreshAnswer(network: DriverNetwork): OverlayAnswer | undefined {
    const former = overlayAnswerOf(network);
    const node = this.#facts.node();
    const isHere = this.#host.linkKind(former.bridge) !== undefined;
    const forwarding = isHere ? former : this.#withForwardingNow(network, former);
    const own = { mac: nodeMac(node.number), node };
    const answer = { ...forwarding, ...own };
    const refreshed = this.#bridge.refreshAnswer(asBridgeNetwork({ ...network, answer }, node));
    const now = { ...(refreshed ?? answer), ...own };
    return deepEqual(now, former) ? undefined : now;
  }

  /** See {@link createEndpoint}. */
  decidesMac(): boolean {
    return true;
  }

  /**
   * Other machines remember which MAC address an IP address has. The next endpoint with the same IP address also gets the
   * same MAC address, so they reach it at once. Throws INVALID_MAC.
   */
  override async createEndpoint(
    network: DriverNetwork,
    { addresses, macAddress }: DriverEndpoint,
  ): Promise<EndpointAnswer> {
    const [first] = addresses.map(addressPart).sort((a, b) => familyOf(a) - familyOf(b));
    if (macAddress !== undefined) refuseReservedMac(macAddress, network, first);
    if (macAddress !== undefined || first === undefined) return {};
    return { macAddress: isIpv4(first) ? macFromIpv4(first) : macFromIpv6(first) };
  }

  /** Throws POOL_OVERLAP if this is the first endpoint on this host, and the network would hide one of its subnets. */
  override async join(network: DriverNetwork, endpoint: DriverEndpoint): Promise<JoinAnswer> {
    const hostAddresses = await this.#joinHost(network, endpoint.id);
    return { ...(await this.#bridge.join(bridged(network, hostAddresses), endpoint)), hostAddresses };
  }

  override async leave(network: DriverNetwork, { id }: DriverEndpoint): Promise<void> {
    this.#facts.leaveNetwork(network, id);
  }

  override endpointInfo(network: DriverNetwork, endpoint: DriverEndpoint) {
    return this.#bridge.endpointInfo(network, endpoint);
  }

  planNetwork(): readonly Wanted[] {
    return [];
  }

  planEndpoint(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    join: DriverJoin,
    { hostAddresses = [] }: JoinAnswer,
  ): readonly Wanted[] {
    const closing = isClosed(network)
      ? closedPort(hostLinkName(endpoint.id), endpoint.addresses.map(addressPart))
      : [];
    return [
      ...this.#hostPart(network, hostAddresses),
      ...closing.map((object) => ({ object })),
      ...this.#bridge.planEndpoint(bridged(network), endpoint, join),
    ];
  }

  /** Every node has the guard and holds the ports. It has keys only while it is on an encrypted network. */
  #planHost(part: HostPart): readonly Wanted[] {
    if (part === "encryption") {
      const encryption = this.#facts.encryption();
      return encryption === undefined ? [] : planEncryption(encryption).map((object) => ({ object }));
    }
    if (part === "wireguard") {
      const wireguard = this.#facts.wireguard();
      return wireguard === undefined ? [] : planWireguard(wireguard).map((object) => ({ object }));
    }
    const ends = this.#facts.tunnelEnds();
    if (ends === undefined) return [];
    const objects =
      part === "guard" ? nodeGuardObjects(ends, this.#host.uplinkBridges()) : planPortHolders(ends);
    return objects.map((object) => ({ object }));
  }

  /** Returns this host's own addresses in a network. `user` is the id of the endpoint that needs them, or the network's id. */
  async #joinHost(network: DriverNetwork, user: Id): Promise<readonly InterfaceAddress[]> {
    const hostAddresses = await this.#facts.joinNetwork(network, user);
    const { bridge } = overlayAnswerOf(network);
    if (this.#host.linkKind(bridge) === undefined)
      this.#bridge.refuseHostSubnets(bridged(network, hostAddresses), bridge, { isOverlay: true });
    return hostAddresses;
  }

  /**
   * Returns the answer with the host's forwarding as it is now. Early at a boot, the host may not forward yet, nor have
   * heard a router advertisement. So what was true when the network was created stays true.
   */
  #withForwardingNow(network: DriverNetwork, former: OverlayAnswer): OverlayAnswer {
    const { forwardingLinks: _links, forcedLinks: _forced, ...rest } = former;
    const { forwardedBefore: now, advertisedLinks, ...links } = readForwarding(network, this.#host);
    const before = former.forwardedBefore;
    const stillThere = former.advertisedLinks.filter((link) => this.#host.linkKind(link) !== undefined);
    return {
      ...rest,
      ...links,
      forwardedBefore: { 4: before[4] || now[4], 6: before[6] || now[6] },
      advertisedLinks: [...new Set([...stillThere, ...advertisedLinks])],
    };
  }

  /** Returns the objects that all endpoints of the network on this host need. They are computed only once. */
  #hostPart(network: DriverNetwork, hostAddresses: readonly InterfaceAddress[]): readonly Wanted[] {
    const parts = this.#hostParts.get(network) ?? new Map<string, readonly Wanted[]>();
    this.#hostParts.set(network, parts);
    const key = hostAddresses.join(" ");
    const part = parts.get(key) ?? [
      ...this.#bridge.planNetwork(bridged(network, hostAddresses)),
      ...planTunnel(network, hostAddresses),
    ];
    parts.set(key, part);
    return part;
  }
}

/** The other hosts would ignore an endpoint with a MAC address that weft gives to a host or to another endpoint. */
function refuseReservedMac(mac: MacAddress, { pools }: DriverNetwork, own: IpAddress | undefined): void {
  const origin = ipv4FromMac(mac);
  const isOthers = origin !== undefined && origin !== own && pools.some(({ pool }) => contains(pool, origin));
  if (!isNodeMac(mac) && !isOthers) return;
  throw new WeftError(
    "INVALID_MAC",
    `invalid MAC address ${mac}: this overlay network keeps it for ${isOthers ? `the container with the address ${origin}` : "a node"}: choose another one`,
  );
}

function bridged(network: DriverNetwork, hostAddresses?: readonly InterfaceAddress[]): DriverNetwork {
  return asBridgeNetwork(network, overlayAnswerOf(network).node, hostAddresses);
}
