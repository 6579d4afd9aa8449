import { addressPart, contains, type IpAddress } from "../../../core/index.ts";
import type { TrafficSource } from "../../drivers/index.ts";
import type { CnmContext } from "../context/context.ts";
import { driverNetwork } from "../plans/driver-views.ts";

/**
 * Lists traffic sources: containers first, then networks. Networks are included to account for traffic from
 * spoofed addresses within their subnets.
 */
export function listSources({ tables, drivers, facts }: CnmContext): readonly TrafficSource[] {
  const containers = [...tables.sandboxes.all()].map(({ id, containerId }) => {
    const leases = tables.endpointsIn(id).flatMap(({ addresses }) => addresses);
    return { name: `container ${containerId}`, addresses: leases.map((one) => addressPart(one.address)) };
  });
  const networks = [...tables.networks.all()].flatMap((network) => {
    const { id, name, state, driver, pools } = network;
    const bridging = drivers.get(driver)?.bridging;
    if (state !== "ready" || bridging === undefined) return [];
    // Skip bridges with an uplink, since other machines share their subnet.
    if (facts.underlayPorts(bridging.bridgeOf(driverNetwork(network)).name).length > 0) return [];
    return { id, name: `network ${name}`, subnets: pools.map(({ pool }) => pool) };
  });
  const remotes = networks
    .flatMap(({ id }) => tables.remotesOn(id))
    .map(({ addresses }) => ({ name: `remote endpoint ${addresses[0]}`, addresses }));
  return [...containers, ...remotes, ...networks];
}

export function owns({ addresses = [], subnets = [] }: TrafficSource, address: IpAddress): boolean {
  return addresses.includes(address) || subnets.some((subnet) => contains(subnet, address));
}

/**
 * Returns the sources that have more than `max` connections. `clients` holds the source address of each
 * connection. Connections from an offending container don't count against its network.
 */
export function findOffenders(
  sources: readonly TrafficSource[],
  clients: readonly IpAddress[],
  max: number,
): readonly TrafficSource[] {
  const offenders: TrafficSource[] = [];
  let uncharged = clients;
  for (const source of sources) {
    const others = uncharged.filter((address) => !owns(source, address));
    if (uncharged.length - others.length <= max) continue;
    offenders.push(source);
    uncharged = others;
  }
  return offenders;
}
