import { type Clock, type Id, isWeftError, WeftError } from "../../core/index.ts";
import type { NodeRecord } from "../manager/records.ts";
import type { RecordChanges } from "../protocol.ts";
import type { EndpointGossip } from "./endpoint-gossip.ts";
import type { ManagerConnection, NodeNetwork } from "./node-network.ts";
import type { NodeRecords } from "./node-records.ts";

/** The parts of a node that {@link Managers} uses. */
export interface ManagersInit {
  readonly records: NodeRecords;
  readonly network: NodeNetwork;
  readonly clock: Clock;
  readonly gossip: () => EndpointGossip | undefined;
}

/** How long a node waits for a manager before it asks the next manager too, in ms. */
const patienceMs = 1500;
/** How long a manager may take to say how it is, in ms. */
const surveyMs = 3000;

/** Whether an error says that a manager cannot answer now. Another manager may answer, or the same manager later. */
export function isManagerAway(error: unknown): boolean {
  return (
    isWeftError(error) &&
    ["MANAGER_UNREACHABLE", "ANSWER_LOST", "NO_QUORUM", "NOT_A_MANAGER"].includes(error.code)
  );
}

/** A node's way to the cluster's managers. The node stays with one manager until another manager answers first. */
export class Managers {
  readonly #init: ManagersInit;
  /** The host of the manager that answered last. */
  #current: string | undefined;
  #stream = new AbortController();
  #searches = 0;

  constructor(init: ManagersInit) {
    this.#init = init;
  }

  /** Sends a request to one manager after the other until one answers. The request must do no harm if it arrives twice. */
  async ask<T>(request: (manager: ManagerConnection) => Promise<T>, hosts = this.#hosts()): Promise<T> {
    const [host = "", ...others] = hosts;
    if (others.length === 0) return request(this.#connect(host));
    const { at, answer } = await this.#firstAnswer(request, host, others);
    if (at !== host) this.#turnTo(at);
    return answer;
  }

  /** Returns the connection to one manager. Throws NOT_A_MANAGER for an unknown node. */
  at(node: Id): ManagerConnection {
    const record = this.#init.records.node(node);
    if (record === undefined) throw new WeftError("NOT_A_MANAGER", `node ${node} has left the cluster`);
    return this.#connect(this.#hostOf(record));
  }

  /** Yields all records and then each change, from one manager. Ends when the node has turned to another manager. */
  async *records(signal: AbortSignal): AsyncIterable<RecordChanges> {
    await this.#search();
    const stream = new AbortController();
    this.#stream = stream;
    const [host = ""] = this.#hosts();
    this.#current = host;
    try {
      yield* this.#connect(host).records(AbortSignal.any([signal, stream.signal]));
    } catch (error) {
      if (!stream.signal.aborted) throw error;
    }
  }

  /** Ends the stream of records, so that the node connects again. */
  reconnect(): void {
    this.#stream.abort();
  }

  /** Turns away from a manager that gossip no longer hears. The stream of records would take much longer to notice. */
  async check(): Promise<void> {
    const isSilent = (node: NodeRecord) => this.#hostOf(node) === this.#current && !this.#isAlive(node);
    if (this.#nodes("manager").some(isSilent)) await this.#search();
  }

  /**
   * Returns the managers that answer. If a manager has restored the cluster from a backup, this node turns to it, and so a
   * former manager learns that it was replaced.
   */
  async survey(): Promise<readonly Id[]> {
    const { records, clock } = this.#init;
    const answering: Id[] = [];
    const asked = this.#nodes("manager").map(async (node) => {
      const { Restored } = await this.at(node.id).status();
      if (Restored > (records.fabric?.restored ?? 0)) this.#turnTo(this.#hostOf(node));
      answering.push(node.id);
    });
    const done = new AbortController();
    await Promise.race([Promise.allSettled(asked), clock.sleep(surveyMs, done.signal)]);
    done.abort();
    return [...answering];
  }

  /** Looks for a manager with a quorum. Each search asks one worker too: all managers may have been replaced while this node was off. */
  async #search(): Promise<void> {
    const workers = this.#nodes("worker");
    const worker = workers[this.#searches++ % workers.length];
    const isOnly = this.#init.records.joined.listen !== undefined && this.#nodes("manager").length <= 1;
    const hosts = [
      ...new Set([...this.#hosts(), ...(worker === undefined || isOnly ? [] : [this.#hostOf(worker)])]),
    ];
    if (hosts.length === 1) return;
    await this.ask(async (manager) => {
      if (!(await manager.status()).HasQuorum) throw new WeftError("NO_QUORUM", "the manager has no quorum");
    }, hosts).catch(() => {}); // the next request reports the reason
  }

  /** Resolves with the first answer, which may be a refusal. Throws the most telling error if all managers are away. */
  async #firstAnswer<T>(
    request: (manager: ManagerConnection) => Promise<T>,
    host: string,
    [next, ...rest]: readonly string[],
  ): Promise<{ readonly at: string; readonly answer: Promise<T> }> {
    const answer = request(this.#connect(host));
    const own = answer
      .catch((error: unknown) => {
        if (isManagerAway(error) || isWeftError(error, "CERTIFICATE_REFUSED")) throw error;
      })
      .then(() => ({ at: host, answer }));
    if (next === undefined) return own;
    const done = new AbortController();
    const early = await Promise.race([own.catch(() => {}), this.#init.clock.sleep(patienceMs, done.signal)]);
    done.abort();
    if (early !== undefined) return early;
    return Promise.any([own, this.#firstAnswer(request, next, rest)]).catch(({ errors }: AggregateError) => {
      throw errors.find((error) => isWeftError(error, "NO_QUORUM")) ?? errors[0];
    });
  }

  #turnTo(host: string): void {
    if (host !== this.#current) this.reconnect();
    this.#current = host;
  }

  /** Returns where a manager may answer, the most promising host first. */
  #hosts(): readonly string[] {
    const { manager, node: own } = this.#init.records.joined;
    const rank = (node: NodeRecord) => (node.id === own ? 0 : this.#isAlive(node) ? 1 : 2);
    const known = this.#nodes("manager")
      .sort((a, b) => rank(a) - rank(b))
      .map((node) => this.#hostOf(node));
    return [...new Set([this.#current ?? [], known, manager.host].flat())];
  }

  /** A manager may have moved since its record was written, and gossip knows it first. */
  #hostOf({ id, address }: NodeRecord): string {
    const { node, listen } = this.#init.records.joined;
    if (id === node && listen !== undefined) return localAddressFor(listen.host);
    return this.#init.gossip()?.addressOf(id) ?? address;
  }

  #nodes(role: NodeRecord["role"]): NodeRecord[] {
    return this.#init.records.nodes.filter((node) => node.role === role);
  }

  #isAlive({ id }: NodeRecord): boolean {
    return this.#init.gossip()?.isAlive(id) === true;
  }

  #connect(host: string): ManagerConnection {
    const { records, network } = this.#init;
    const member = records.joined;
    return network.connect({ ...member, manager: { ...member.manager, host } }, (id) =>
      records.isRemoved(id),
    );
  }
}

/** Returns where this host itself reaches a server that listens on `host`. */
export function localAddressFor(host: string): string {
  return host === "0.0.0.0" ? "127.0.0.1" : host === "::" ? "::1" : host;
}
