import { type EndpointClaims, weightOf } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import type { RemoteRecord } from "../../network/cnm/index.ts";
import type { Backend } from "../../network/load-balancer/index.ts";
import { backendKey, backendTable, type TaskCounts, virtualIdOf } from "../model/records.ts";

/**
 * Checks the service backends that a remote node advertises against the tasks assigned to it. An endpoint
 * with no matching task is kept, but not as a backend.
 */
export function checkBackends(claims: EndpointClaims): readonly RemoteRecord[] {
  const { endpoints, reject } = claims;
  const count = new BackendCount(claims);
  const weights = new Map(
    latestFirst(claims).map(({ id, backend }) => [id, backend && count.weightOf(backend)]),
  );
  return endpoints.map((endpoint) => {
    const { backend, ...plain } = endpoint;
    const weight = weights.get(endpoint.id);
    if (backend === undefined) return plain;
    if (weight !== undefined) return { ...plain, backend: { ...backend, weight } };
    reject(endpoint, "no matching service task is assigned to its node");
    return plain;
  });
}

/**
 * Sorts endpoints by how recently they served traffic, most recent first. Gossip lags, so a healthy node can
 * briefly advertise more backends than it has tasks. This order rejects the stale ones, which matters because
 * a rejected backend loses its open connections.
 */
function latestFirst({ endpoints, previous }: EndpointClaims): readonly RemoteRecord[] {
  const previousWeights = new Map(previous.map(({ id, backend }) => [id, backend?.weight]));
  const age = ({ id, backend }: RemoteRecord) => {
    if (backend?.weight !== 0) return 0;
    const weight = previousWeights.get(id);
    if (weight === undefined) return 3;
    return weight > 0 ? 1 : 2;
  };
  return endpoints.toSorted((one, other) => age(one) - age(other));
}

/** Stops a node from advertising more backends than it has tasks. */
class BackendCount {
  readonly #claims: EndpointClaims;
  readonly #counted = new Map<Id, TaskCounts>();

  constructor(claims: EndpointClaims) {
    this.#claims = claims;
  }

  /** Counts a backend and returns its weight, or undefined if the node has advertised too many. */
  weightOf({ service, weight }: Backend): number | undefined {
    const { records, node, network } = this.#claims;
    const tasks = records.get(backendTable, backendKey(network, service, node.id));
    if (tasks === undefined || service !== virtualIdOf(service, network)) return undefined;
    const isShuttingDown = records.shutdownNotices.get(node.id)?.Reason === "shutdown";
    const { serving, stopping } = this.#counted.get(service) ?? { serving: 0, stopping: 0 };
    if (weight > 0 && serving < tasks.serving && !isShuttingDown) {
      this.#counted.set(service, { serving: serving + 1, stopping });
      return weightOf(node);
    }
    // Accept surplus backends but give them weight 0, so that their connections stay open while the task
    // counts catch up. Allow only one per task, because these backends add rules to every sandbox when no
    // backend is ready.
    this.#counted.set(service, { serving, stopping: stopping + 1 });
    return stopping < tasks.serving + tasks.stopping ? 0 : undefined;
  }
}
