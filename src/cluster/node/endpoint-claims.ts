// Gossip is fast and needs no manager, but its shared key proves nothing. So the managers' records limit what a node may claim.
import type { Backend } from "../../balancer/index.ts";
import type { RemoteRecord } from "../../cnm/index.ts";
import { contains, type Id, type IpAddress, isIpv4, macToBytes, parseAddress } from "../../core/index.ts";
import { nodeMac } from "../../drivers/index.ts";
import { type NodeRecord, type OverlayRecord, weightOf } from "../manager/records.ts";
import type { TaskCounts } from "../manager/services/service-records.ts";
import { mostEndpoints } from "../protocol.ts";

/** The most names of all endpoints of a node on one network. Each name costs memory on every other node. */
const mostNames = 16_384;

/** What the managers' records say about one node on one network. */
export interface Claimant {
  readonly node: NodeRecord;
  readonly overlay: OverlayRecord;
  /** The node's endpoints that have counted so far. */
  readonly former: readonly RemoteRecord[];
  /** Returns the node or service that has an address of the network. Undefined if the records know of none. */
  readonly holderOf: (address: IpAddress) => Id | undefined;
  /** Returns how many tasks of a service the node has, or undefined if it has none. */
  readonly tasksOf: (service: Id) => TaskCounts | undefined;
  /** Set if the node has said that its host shuts down. Its backends get no new connections then. */
  readonly isShuttingDown: boolean;
}

/**
 * Returns what counts of a node's endpoints on a network, and calls `refuse` for each claim that does not. An endpoint whose only
 * false claim is to be a backend stays as a plain endpoint.
 */
export function believed(
  endpoints: readonly RemoteRecord[],
  claimant: Claimant,
  refuse: (endpoint: RemoteRecord, why: string) => void,
): readonly RemoteRecord[] {
  const kept: RemoteRecord[] = [];
  const used = new Set<string>();
  let names = 0;
  for (const endpoint of endpoints) {
    const keys = [...endpoint.addresses, endpoint.macAddress];
    const why = overLimit(kept.length + 1, names + endpoint.names.length) ?? falseClaim(endpoint, claimant);
    if (why !== undefined) refuse(endpoint, why);
    // An honest node has two such entries too, while the news of a new endpoint overtakes that of the former one's end.
    if (why !== undefined || keys.some((key) => used.has(key))) continue;
    for (const key of keys) used.add(key);
    names += endpoint.names.length;
    kept.push(endpoint);
  }

  const count = new BackendCount(claimant);
  const weights = new Map(
    latestFirst(kept, claimant).map(({ id, backend }) => [id, backend && count.weightOf(backend)]),
  );
  return kept.map((endpoint) => {
    const { backend, ...plain } = endpoint;
    const weight = weights.get(endpoint.id);
    if (backend === undefined) return plain;
    if (weight !== undefined) return { ...plain, backend: { ...backend, weight } };
    refuse(endpoint, "its node has no such task of the service");
    return plain;
  });
}

/**
 * Sorts endpoints by how lately they have served. Gossip is slower than the records, so an honest node has more backends than tasks for
 * a moment after some have ended. Those must give way, because a backend that does not count loses its open connections.
 */
function latestFirst(endpoints: readonly RemoteRecord[], { former }: Claimant): readonly RemoteRecord[] {
  const formerWeights = new Map(former.map(({ id, backend }) => [id, backend?.weight]));
  const age = ({ id, backend }: RemoteRecord) => {
    if (backend?.weight !== 0) return 0;
    const weight = formerWeights.get(id);
    if (weight === undefined) return 3;
    return weight > 0 ? 1 : 2;
  };
  return endpoints.toSorted((one, other) => age(one) - age(other));
}

/** Counts a node's backends against its tasks. */
class BackendCount {
  readonly #claimant: Claimant;
  readonly #counted = new Map<Id, TaskCounts>();

  constructor(claimant: Claimant) {
    this.#claimant = claimant;
  }

  /** Returns the weight that one more backend gets, or undefined if the node cannot have it. */
  weightOf({ service, weight }: Backend): number | undefined {
    const { tasksOf, node, isShuttingDown } = this.#claimant;
    const tasks = tasksOf(service);
    if (tasks === undefined) return undefined;
    const { serving, stopping } = this.#counted.get(service) ?? { serving: 0, stopping: 0 };
    if (weight > 0 && serving < tasks.serving && !isShuttingDown) {
      this.#counted.set(service, { serving: serving + 1, stopping });
      return weightOf(node);
    }
    // Further backends keep their connections, and get no new ones while others serve. Each task may have one, because the records
    // can be late. More would cost rules in every sandbox when no backend is ready.
    this.#counted.set(service, { serving, stopping: stopping + 1 });
    return stopping < tasks.serving + tasks.stopping ? 0 : undefined;
  }
}

function overLimit(endpoints: number, names: number): string | undefined {
  if (endpoints > mostEndpoints) return `its node has more than ${mostEndpoints} endpoints`;
  return names > mostNames ? `its node has more than ${mostNames} names` : undefined;
}

function falseClaim(
  { vtep, addresses, macAddress }: RemoteRecord,
  { node, overlay, holderOf }: Claimant,
): string | undefined {
  const isOthers = (address: IpAddress) => (holderOf(address) ?? node.id) !== node.id;
  if (vtep !== node.vtep) return "its tunnel address is not that of its node";
  if (addresses.length === 0 || new Set(addresses.map(isIpv4)).size < addresses.length)
    return "it has no address, or two of one family";
  if (!addresses.every((address) => overlay.subnets.some(({ subnet }) => contains(subnet, address))))
    return "its address is outside the network";
  if (addresses.some(isOthers)) return "another node or a service has its address";
  // weft makes MAC addresses from a node's number, or from an endpoint's IPv4 address: see nodeMac() and macFromIpv4().
  const isBridge = macAddress.startsWith(nodeMac(0).slice(0, -5));
  const origin = macAddress.startsWith("02:42:")
    ? parseAddress(macToBytes(macAddress).subarray(2).join("."))
    : undefined;
  if ((isBridge && macAddress !== nodeMac(node.number)) || (origin !== undefined && isOthers(origin)))
    return "another node has its MAC address";
  return undefined;
}
