import type { Backend } from "../../balancer/index.ts";
import { type Claims, weightOf } from "../../cluster/index.ts";
import type { RemoteRecord } from "../../cnm/index.ts";
import type { Id } from "../../core/index.ts";
import { backendKey, backendTable, type TaskCounts, virtualIdOf } from "../records.ts";

/**
 * Returns another node's endpoints with the backends that the managers' records allow. An endpoint whose claim to be a backend is
 * false stays as a plain endpoint.
 */
export function checkBackends(claims: Claims): readonly RemoteRecord[] {
  const { endpoints, refuse } = claims;
  const count = new BackendCount(claims);
  const weights = new Map(
    latestFirst(claims).map(({ id, backend }) => [id, backend && count.weightOf(backend)]),
  );
  return endpoints.map((endpoint) => {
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
function latestFirst({ endpoints, previous }: Claims): readonly RemoteRecord[] {
  const previousWeights = new Map(previous.map(({ id, backend }) => [id, backend?.weight]));
  const age = ({ id, backend }: RemoteRecord) => {
    if (backend?.weight !== 0) return 0;
    const weight = previousWeights.get(id);
    if (weight === undefined) return 3;
    return weight > 0 ? 1 : 2;
  };
  return endpoints.toSorted((one, other) => age(one) - age(other));
}

/** Counts a node's backends against its tasks. */
class BackendCount {
  readonly #claims: Claims;
  readonly #counted = new Map<Id, TaskCounts>();

  constructor(claims: Claims) {
    this.#claims = claims;
  }

  /** Returns the weight that one more backend gets, or undefined if the node cannot have it. */
  weightOf({ service, weight }: Backend): number | undefined {
    const { records, node, network } = this.#claims;
    const tasks = records.get(backendTable, backendKey(network, service, node.id));
    if (tasks === undefined || service !== virtualIdOf(service, network)) return undefined;
    const isShuttingDown = records.goodbyes.get(node.id)?.Reason === "shutdown";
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
