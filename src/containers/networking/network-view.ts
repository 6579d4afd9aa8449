import type { IpamConfig, Network as NetworkDocument, NetworkParent } from "../../api/index.ts";
import type { AbsentNetwork, ClusterNetwork, NodeEndpoint } from "../../cluster/index.ts";
import { addressPart, familyOf, type Id, type Prefix, selectorPrefix, timeText } from "../../core/index.ts";
import {
  type Network,
  type NetworkRecord,
  type NetworkStatus,
  optionBlockerOf,
} from "../../network/cnm/index.ts";
import type { VirtualService } from "../../network/load-balancer/index.ts";
import { addressOf } from "../index.ts";

/** Builds a network's list entry, without containers. `shared` is its cluster record, if any. */
export function networkView(record: NetworkRecord, shared?: ClusterNetwork): NetworkDocument {
  const blocker = optionBlockerOf(record);
  return {
    Name: record.name,
    Id: record.id,
    Created: timeText(record.created),
    Scope: record.scope,
    Driver: record.driver,
    EnableIPv4: record.ipv4,
    EnableIPv6: record.ipv6,
    IPAM: shared
      ? sharedIpam(shared)
      : {
          Driver: record.ipamDriver,
          Options: { ...record.ipamOptions },
          Config: record.pools.map(ipamConfig),
        },
    Internal: record.internal,
    Attachable: record.attachable ?? false,
    ConfigOnly: record.configOnly ?? false,
    ConfigFrom: record.configFrom ?? "",
    Options: { ...record.options },
    ...(blocker && { NoPolicy: `${blocker.text}: ${blocker.advice}` }),
    Labels: { ...record.labels },
    Containers: {},
    ...(record.exposed && { Exposed: true }),
  };
}

/** Builds the API representation of a cluster network that is missing from this host. */
export function absentView({ network, reason }: AbsentNetwork): NetworkDocument {
  return {
    Name: network.name,
    Id: network.id,
    Created: timeText(network.created),
    Scope: "global",
    Driver: network.driver,
    EnableIPv4: true,
    EnableIPv6: network.subnets.some(({ family }) => family === 6),
    IPAM: sharedIpam(network),
    Internal: network.internal,
    Attachable: true,
    ConfigOnly: false,
    ConfigFrom: network.configFrom ?? "",
    Options: { ...network.options },
    Labels: { ...network.labels },
    Containers: {},
    UnavailableReason: reason,
  };
}

function sharedIpam({ ipam, subnets }: ClusterNetwork): NetworkDocument["IPAM"] {
  const Config = subnets.map(({ subnet, range, gateway, reserved }) => ({
    Subnet: subnet,
    ...(range === subnet ? {} : { IPRange: range }),
    ...(gateway === undefined ? {} : { Gateway: gateway }),
    ...(Object.keys(reserved).length === 0 ? {} : { AuxiliaryAddresses: { ...reserved } }),
  }));
  return { Driver: ipam?.driver ?? "default", Options: { ...ipam?.options }, Config };
}

/** Returns a network's endpoints by container ID. `containerOf` looks up a sandbox's container. */
export function containersView(
  network: Network,
  containerOf: (id: Id) => { readonly id: string; readonly name: string } | undefined,
): NetworkDocument["Containers"] {
  const entries = network.endpoints().flatMap((endpoint) => {
    const record = endpoint.record();
    const container = record.join === undefined ? undefined : containerOf(record.join.sandbox);
    const view = {
      Name: container?.name ?? record.name,
      EndpointID: record.id,
      MacAddress: record.macAddress ?? "",
      IPv4Address: addressOf(record, 4),
      IPv6Address: addressOf(record, 6),
    };
    return [[container?.id ?? `ep-${record.id}`, view] as const];
  });
  return Object.fromEntries(entries);
}

/** Returns this node's view of a cluster network, sorted so that it can be diffed between nodes. */
export function clusterView(
  endpoints: readonly NodeEndpoint[],
  services: readonly VirtualService[],
): Pick<NetworkDocument, "Endpoints" | "Services"> {
  const byName = <Item extends { readonly Name: string }>(items: Item[]) =>
    items.sort((a, b) => a.Name.localeCompare(b.Name, "en", { numeric: true }));
  const endpointView = ({ names, hostname, addresses, macAddress, vtep, isAlive }: NodeEndpoint) => ({
    Name: names[0] ?? "",
    Node: hostname,
    IPv4Address: addresses.find((address) => familyOf(address) === 4) ?? "",
    IPv6Address: addresses.find((address) => familyOf(address) === 6) ?? "",
    MacAddress: macAddress ?? "",
    VTEP: vtep,
    NodeAlive: isAlive,
  });
  const serviceView = ({ id, name, aliases, vips, ports }: VirtualService) => ({
    Name: name,
    Aliases: [...aliases],
    VIPs: [...vips],
    Ports: ports.map(
      ({ on, hostPort, port, protocol }) => `${selectorPrefix(on)}${hostPort}->${port}/${protocol}`,
    ),
    Tasks: byName(
      endpoints.flatMap(({ names, backend }) =>
        backend?.service === id ? { Name: names[0] ?? "", Weight: backend.weight } : [],
      ),
    ),
  });
  return { Endpoints: byName(endpoints.map(endpointView)), Services: byName(services.map(serviceView)) };
}

export function parentView(parent: NonNullable<NetworkStatus["parent"]>): NetworkParent {
  const { link, origin, mtu } = parent;
  const found = { Interface: link, Origin: origin, MTU: mtu };
  if (parent.origin === "dummy" || parent.vlan === undefined) return found;
  const { parent: below, id } = parent.vlan;
  const Protocol = parent.origin === "created" ? "802.1Q" : parent.vlan.protocol;
  return {
    ...found,
    VLAN: { ...(below === undefined ? {} : { Interface: below }), Id: id, Protocol },
  };
}

type Pool = NetworkRecord["pools"][number];

function ipamConfig({ pool, gateway, auxAddresses, poolId }: Pool): IpamConfig {
  const range = subPool(poolId, pool);
  const aux = Object.entries(auxAddresses).map(([name, address]) => [name, addressPart(address)] as const);
  return {
    Subnet: pool,
    ...(range === undefined ? {} : { IPRange: range }),
    ...(gateway === undefined ? {} : { Gateway: addressPart(gateway) }),
    ...(aux.length === 0 ? {} : { AuxiliaryAddresses: Object.fromEntries(aux) }),
  };
}

/** Extracts a pool's allocation range, which the built-in IPAM driver appends to the pool ID. */
function subPool(poolId: string, pool: Prefix): string | undefined {
  const [, address, length, subAddress, subLength] = poolId.split("/");
  return `${address}/${length}` === pool && subLength !== undefined
    ? `${subAddress}/${subLength}`
    : undefined;
}
