import { deepEqual, type Family, familyOf, type Id } from "../../core/index.ts";
import {
  formatHostPort,
  type HostPorts,
  type PortProxies,
  type PortProxy,
  type PublishedPort,
} from "../../ports/index.ts";
import { type HeldHandler, type HeldObject, heldRanks } from "../../reconciler/index.ts";

/** The type of held objects for host ports. */
export const portsType = "host-ports";

/** The published ports of one sandbox. */
export interface PortsSpec {
  readonly sandbox: Id;
  readonly forwards: readonly PublishedPort[];
}

/** Returns the held object that reserves a sandbox's host ports, and proxies those that NAT cannot serve. */
export function heldPorts(spec: PortsSpec): HeldObject {
  return { kind: "held", type: portsType, id: spec.sandbox, spec, within: [] };
}

/** Returns the handler of held host ports. */
export function portHandler(hostPorts: HostPorts, proxies: PortProxies): HeldHandler {
  const holder = new PortHolder(hostPorts, proxies);
  const specOf = ({ spec }: HeldObject) => spec as PortsSpec; // only heldPorts makes this type
  return {
    type: portsType,
    rank: heldRanks.listener,
    // The ports are reserved before the first wait. The proxies can start later.
    alongside: true,
    acquire: (object) => holder.acquire(specOf(object)),
    change: (object, former) => holder.change(specOf(object), specOf(former)),
    release: (object) => holder.release(specOf(object)),
  };
}

/**
 * Keeps reservations and proxies in step. A port is reserved before its proxy starts, and released after its proxy has
 * stopped.
 */
class PortHolder {
  readonly #hostPorts: HostPorts;
  readonly #proxies: PortProxies;

  constructor(hostPorts: HostPorts, proxies: PortProxies) {
    this.#hostPorts = hostPorts;
    this.#proxies = proxies;
  }

  /**
   * Reserves the ports that are not reserved yet, and starts all proxies. Rejects with PORT_IN_USE; then it has
   * reserved nothing.
   */
  async acquire({ sandbox, forwards }: PortsSpec): Promise<void> {
    const added = forwards.filter((forward) => !this.#hostPorts.has(sandbox, forward));
    try {
      const [lost] = this.#hostPorts.reserve(sandbox, forwards);
      if (lost !== undefined) throw lost.reason;
      await this.#serve(sandbox, forwards);
    } catch (error) {
      this.#hostPorts.release(sandbox, added);
      throw error;
    }
  }

  async change({ sandbox, forwards: wanted }: PortsSpec, { forwards: held }: PortsSpec): Promise<void> {
    const former = new Map(held.map((forward) => [formatHostPort(forward), forward]));
    const kept = new Set(wanted.map(formatHostPort));
    const moved = wanted.filter((forward) => {
      const before = former.get(formatHostPort(forward));
      return before !== undefined && !deepEqual(before, forward);
    });
    const added = wanted.filter((forward) => !former.has(formatHostPort(forward)));
    await this.acquire({ sandbox, forwards: added });
    const leaving = held.filter((forward) => !kept.has(formatHostPort(forward)));
    const stopped = this.#socketNamesOf(sandbox, [...moved, ...leaving]);
    if (stopped.size === 0) return;
    // Stopping a socket's proxy also stops the other ports that share the socket. They are served again below, possibly
    // by another socket.
    const restarted = wanted.filter((forward) =>
      stopped.has(this.#hostPorts.socketOf(sandbox, forward).name),
    );
    try {
      await this.#proxies.stop([...stopped]);
    } finally {
      this.#hostPorts.release(sandbox, leaving);
    }
    await this.#serve(sandbox, restarted);
  }

  async release({ sandbox, forwards }: PortsSpec): Promise<void> {
    if (forwards.length === 0) return;
    try {
      await this.#proxies.stop([...this.#socketNamesOf(sandbox, forwards)]);
    } finally {
      this.#hostPorts.release(sandbox, forwards);
    }
  }

  /** Returns the names of the sockets that reserve these ports, without ports that are not reserved. */
  #socketNamesOf(sandbox: Id, forwards: readonly PublishedPort[]): ReadonlySet<string> {
    const reserved = forwards.filter((forward) => this.#hostPorts.has(sandbox, forward));
    return new Set(reserved.map((forward) => this.#hostPorts.socketOf(sandbox, forward).name));
  }

  async #serve(sandbox: Id, forwards: readonly PublishedPort[]): Promise<void> {
    const proxies = new Map<string, PortProxy>();
    for (const forward of forwards) {
      const { fd, name } = this.#hostPorts.socketOf(sandbox, forward);
      const { protocol, target, port } = forward;
      if (fd === undefined || protocol === "sctp") continue;
      const own = { id: name, protocol, fd, target, targetPort: port };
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
 * Combines the proxies of two ports that share a dual-stack socket. `family` is the address family of the second
 * proxy's clients.
 */
function combineProxies(one: PortProxy, other: PortProxy, family: Family): PortProxy {
  const [four, six] = family === 4 ? [other, one] : [one, other];
  if (four.target === six.target && four.targetPort === six.targetPort) return six;
  return { ...six, ipv4Target: { address: four.target, port: four.targetPort } };
}
