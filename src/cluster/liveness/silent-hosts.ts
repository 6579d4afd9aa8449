import type { Clock, Id } from "../../core/index.ts";
import type { Controller } from "../../network/cnm/index.ts";
import type { FabricRecord } from "../records/cluster-records.ts";
import type { NodeRecords } from "../records/node-records.ts";
import type { NodeRecord } from "../records/records.ts";
import type { HostProbes, ProbeHistory } from "./host-probes.ts";

export interface SilentHostsInit {
  readonly records: Pick<NodeRecords, "fabric" | "shutdownNotices" | "networks">;
  readonly controller: Pick<Controller, "remotes">;
  readonly clock: Pick<Clock, "monotonic">;
  readonly probes: Pick<HostProbes, "probe">;
}

/**
 * - `up`: the node's containers are presumed to be running.
 * - `unconfirmed`: the host responds, but its daemon and containers don't. Either it rebooted without weft, or
 *   the daemon is restarting and a policy blocks the probes.
 * - `down`: the host doesn't respond, or its restart grace period has expired.
 */
export type HostState = "up" | "unconfirmed" | "down";

/** The time of the last reply in monotonic ms, and the number of checks since it arrived. */
interface Silence {
  readonly lastReply: number;
  readonly checks: number;
}

interface SilentHost {
  readonly state: HostState;
  /** When gossip lost contact, in monotonic ms. */
  readonly since: number;
  readonly host: Silence;
  readonly containers: Silence;
}

/**
 * Checks without a reply before a host or its containers count as unreachable, normally three seconds' worth.
 * Counting checks instead of time keeps a stalled observer from blaming hosts that it hasn't been probing.
 */
const maxSilentChecks = 6;
/** Maximum containers to probe per host. One reply is enough. */
const maxProbed = 3;

/**
 * Checks whether containers are still reachable on nodes that gossip can't reach. The kernel keeps
 * forwarding without the daemon, and any node can raise a false suspicion.
 */
export class SilentHosts {
  readonly #init: SilentHostsInit;
  #hosts = new Map<Id, SilentHost>();

  constructor(init: SilentHostsInit) {
    this.#init = init;
  }

  /** A host that is `down` stays so until gossip reaches its node again. */
  stateOf(node: Id): HostState {
    return this.#hosts.get(node)?.state ?? "up";
  }

  /** Probes the hosts of the `silent` nodes. Returns the nodes whose state changed. */
  check(silent: readonly NodeRecord[]): readonly Id[] {
    const { fabric } = this.#init.records;
    if (fabric === undefined) return [];
    const previous = this.#hosts;
    this.#hosts = new Map(silent.map((node) => [node.id, this.#probe(node, fabric, previous.get(node.id))]));
    const nodes = new Set([...previous.keys(), ...this.#hosts.keys()]);
    return [...nodes].filter((id) => this.stateOf(id) !== (previous.get(id)?.state ?? "up"));
  }

  #probe({ id, address }: NodeRecord, fabric: FabricRecord, previous: SilentHost | undefined): SilentHost {
    if (previous?.state === "down") return previous;
    const { clock, probes } = this.#init;
    const since = previous?.since ?? clock.monotonic();
    const history = probes.probe(id, { address, port: fabric.gossipPort });
    const host = nextSilence(previous?.host, history.replied);
    const containers = nextSilence(previous?.containers, this.#lastAlive(id, history, fabric.gossipPort));
    if (host.checks >= maxSilentChecks || clock.monotonic() - since > fabric.times.restartGrace)
      return { state: "down", since, host, containers };
    return { state: containers.checks >= maxSilentChecks ? "unconfirmed" : "up", since, host, containers };
  }

  /** Returns when a node's containers last appeared alive, in monotonic ms. Probes them if necessary. */
  #lastAlive(id: Id, { replied, accepted }: ProbeHistory, port: number): number {
    const { records, controller, probes } = this.#init;
    if (replied === accepted || records.shutdownNotices.get(id)?.Reason === "restart") return replied;
    // Either the daemon crashed or the host rebooted without weft. Probe containers to tell which.
    const containers = records.networks
      .toSorted((a, b) => Number(b.driver === "overlay") - Number(a.driver === "overlay")) // the host may have no route to the others
      .flatMap((network) => controller.remotes(network.id))
      .filter(({ node, names }) => node === id && names.length > 0)
      .flatMap(({ addresses }) => addresses.slice(0, 1))
      .slice(0, maxProbed);
    if (containers.length === 0 && !records.shutdownNotices.has(id)) return replied; // nothing to probe yet
    const replies = containers.map(
      (container, i) => probes.probe(`${id} ${i}`, { address: container, port }).replied,
    );
    return Math.max(accepted, ...replies);
  }
}

function nextSilence(previous: Silence | undefined, lastReply: number): Silence {
  return { lastReply, checks: previous?.lastReply === lastReply ? previous.checks + 1 : 0 };
}
