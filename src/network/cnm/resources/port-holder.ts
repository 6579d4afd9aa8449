import { compact, deepEqual, type Family, familyOf, type Id } from "../../../core/index.ts";
import { type ResourceHandler, type ResourceObject, resourceRanks } from "../../../linux/reconciler/index.ts";
import {
  formatHostPort,
  type HostPorts,
  type PortProxies,
  type PortProxy,
  type PublishedPort,
} from "../../ports/index.ts";
import { type PortsSpec, portsType } from "../plans/ports/reserved-ports.ts";

/** Returns the handler for `reservedPorts` objects. */
export function portHandler(
  hostPorts: HostPorts,
  proxies: Pick<PortProxies, "serve" | "stop">,
): ResourceHandler {
  const controller = new PortController(hostPorts, proxies);
  const specOf = ({ spec }: ResourceObject) => spec as PortsSpec; // always built by reservedPorts
  return {
    type: portsType,
    rank: resourceRanks.listener,
    // Safe, because `acquire` reserves the ports before its first await.
    concurrent: true,
    acquire: (object) => controller.acquire(specOf(object)),
    change: (object, previous) => controller.change(specOf(object), specOf(previous)),
    release: (object) => controller.release(specOf(object)),
  };
}

/** Keeps port reservations and proxies in sync: a port stays reserved as long as its proxy runs. */
class PortController {
  readonly #hostPorts: HostPorts;
  readonly #proxies: Pick<PortProxies, "serve" | "stop">;

  constructor(hostPorts: HostPorts, proxies: Pick<PortProxies, "serve" | "stop">) {
    this.#hostPorts = hostPorts;
    this.#proxies = proxies;
  }

  /** Reserves the ports and starts their proxies. Rolls back new reservations on PORT_IN_USE. */
  async acquire(spec: PortsSpec): Promise<void> {
    const { holder, forwards } = spec;
    const added = forwards.filter((forward) => !this.#hostPorts.has(holder, forward));
    try {
      const [lost] = this.#hostPorts.reserve(holder, forwards);
      if (lost !== undefined) throw lost.reason;
      await this.#serve(spec);
    } catch (error) {
      this.#hostPorts.release(holder, added);
      throw error;
    }
  }

  async change(spec: PortsSpec, { forwards: before }: PortsSpec): Promise<void> {
    const { holder, forwards: wanted } = spec;
    const previous = new Map(before.map((forward) => [formatHostPort(forward), forward]));
    const kept = new Set(wanted.map(formatHostPort));
    const moved = wanted.filter((forward) => {
      const old = previous.get(formatHostPort(forward));
      return old !== undefined && !deepEqual(old, forward);
    });
    const added = wanted.filter((forward) => !previous.has(formatHostPort(forward)));
    await this.acquire({ ...spec, forwards: added });
    const leaving = before.filter((forward) => !kept.has(formatHostPort(forward)));
    const stopped = this.#socketNamesOf(holder, [...moved, ...leaving]);
    if (stopped.size === 0) return;
    // Stopping a proxy also stops other ports that share its socket. They are restarted below, possibly on a
    // different socket.
    const restarted = wanted.filter((forward) => stopped.has(this.#hostPorts.socketOf(holder, forward).name));
    try {
      await this.#proxies.stop([...stopped]);
    } finally {
      this.#hostPorts.release(holder, leaving);
    }
    await this.#serve({ ...spec, forwards: restarted });
  }

  async release({ holder, forwards }: PortsSpec): Promise<void> {
    if (forwards.length === 0) return;
    try {
      await this.#proxies.stop([...this.#socketNamesOf(holder, forwards)]);
    } finally {
      this.#hostPorts.release(holder, forwards);
    }
  }

  /** Returns the names of the sockets holding these ports, skipping any that aren't reserved. */
  #socketNamesOf(holder: Id, forwards: readonly PublishedPort[]): ReadonlySet<string> {
    const reserved = forwards.filter((forward) => this.#hostPorts.has(holder, forward));
    return new Set(reserved.map((forward) => this.#hostPorts.socketOf(holder, forward).name));
  }

  async #serve({ holder, forwards, keepsConnections }: PortsSpec): Promise<void> {
    const proxies = new Map<string, PortProxy>();
    for (const forward of forwards) {
      const { fd, name } = this.#hostPorts.socketOf(holder, forward);
      const { protocol, target, port } = forward;
      if (fd === undefined || protocol === "sctp") continue;
      const own = { id: name, protocol, fd, target, targetPort: port, ...compact({ keepsConnections }) };
      const sharing = proxies.get(name);
      proxies.set(
        name,
        sharing === undefined ? own : combineProxies(sharing, own, familyOf(forward.hostAddress)),
      );
    }
    if (proxies.size > 0) await this.#proxies.serve([...proxies.values()]);
  }
}

/**
 * Combines the proxies of two ports that share a dual-stack socket. `family` is the address family of the
 * second proxy's clients.
 */
function combineProxies(one: PortProxy, other: PortProxy, family: Family): PortProxy {
  const [four, six] = family === 4 ? [other, one] : [one, other];
  if (four.target === six.target && four.targetPort === six.targetPort) return six;
  return { ...six, ipv4Target: { address: four.target, port: four.targetPort } };
}
