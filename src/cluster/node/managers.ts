import { type Clock, type Id, isWeftError, newId, type Random, WeftError, within } from "../../core/index.ts";
import { digestOf, withKnown } from "../known-records.ts";
import { defaultTimes } from "../manager/node-status.ts";
import { advertisedAddressOf, type NodeRecord } from "../manager/records.ts";
import { managerRoutes } from "../manager/routes.ts";
import type { ManagerCaller, ManagerRoute } from "../manager-route.ts";
import { mostKnown, type RecordChanges } from "../protocol.ts";
import type { EndpointGossip } from "./endpoint-gossip.ts";
import type { ManagerAddress } from "./member-record.ts";
import type { ManagerConnection, NodeNetwork } from "./node-network.ts";
import type { NodeRecords } from "./node-records.ts";

/** The parts of a node that {@link Managers} uses. */
export interface ManagersInit {
  readonly records: NodeRecords;
  readonly network: NodeNetwork;
  readonly clock: Clock;
  readonly random: Random;
  readonly gossip: () => EndpointGossip | undefined;
}

/** How long a node waits for a manager before it asks the next manager too, in ms. */
const askNextAfterMs = 1500;
/** How long a manager may take to say how it is, in ms. */
const surveyMs = 3000;
const workersAtOnce = 8;
const mostConnections = 64;

/** Whether an error says that a manager cannot answer now. Another manager may answer, or the same manager later. */
export function isManagerAway(error: unknown): boolean {
  return (
    isWeftError(error) &&
    ["MANAGER_UNREACHABLE", "RESPONSE_LOST", "NO_QUORUM", "NOT_A_MANAGER"].includes(error.code)
  );
}

/**
 * A node's way to the cluster's managers. The node stays with one manager until another manager answers first.
 *
 * The node talks only to the addresses that its records give for managers, and to the one at which it joined. A manager that answers
 * elsewhere may be behind a worker's relay, which could hold back what the manager says. From there the node fetches the records once.
 */
export class Managers implements ManagerCaller {
  readonly #init: ManagersInit;
  /** The host of the manager that answered last. */
  #current: string | undefined;
  /** A host at which a manager has answered, although the records have none there. */
  #unrecorded: string | undefined;
  #stream = new AbortController();
  /** Counts the choices of workers. */
  #turns = 0;
  /** The connections by host, and what they were made from. */
  readonly #connections = new Map<string, ManagerConnection>();
  #basis = "";
  /** Tells this daemon from one on a copy of this host. */
  readonly #daemon: Id;
  #cloned: WeftError | undefined;

  constructor(init: ManagersInit) {
    this.#init = init;
    this.#daemon = newId(init.random);
  }

  /** Sends a request to one manager after the other until one answers. The request must do no harm if it arrives twice. */
  call<Body, Answer>(
    route: ManagerRoute<never, Body, Answer>,
    body?: Body,
    reference?: string,
  ): Promise<Answer> {
    if (this.#cloned !== undefined) return Promise.reject(this.#cloned);
    return this.#ask((manager) => manager.call(route, body, reference));
  }

  /** Lets each further {@link call} fail with `error`. A manager would take a clone's words for the node's while the node restarts. */
  silenceClone(error: WeftError): void {
    this.#cloned = error;
  }

  /** Returns the connection to one manager. Throws NOT_A_MANAGER for an unknown node. */
  at(node: Id): ManagerConnection {
    const record = this.#init.records.node(node);
    if (record === undefined) throw new WeftError("NOT_A_MANAGER", `node ${node} has left the cluster`);
    return this.#connect(this.#hostOf(record));
  }

  /** Yields all records and then each change, from one manager. Ends when the node has turned to another manager. */
  async *records(signal: AbortSignal): AsyncIterable<RecordChanges> {
    if (this.#current !== undefined || this.#nodes("manager").length > 1) await this.#search();
    const fetched = await this.#fetchUnrecorded(signal);
    if (fetched !== undefined) yield fetched;
    const stream = new AbortController();
    this.#stream = stream;
    const [host = ""] = this.#hosts();
    this.#current = host;
    try {
      const known = this.#init.records.entries().slice(0, mostKnown);
      const messages = this.#connect(host).records(
        AbortSignal.any([signal, stream.signal]),
        known.map(digestOf).join(""),
      );
      for await (const message of messages) yield withKnown(message, known.splice(0)); // only the first message needs them
    } catch (error) {
      if (!stream.signal.aborted) throw error;
    }
  }

  /** Whether this node itself has ended the last stream of records. It can connect again at once then. */
  get hasTurned(): boolean {
    return this.#stream.signal.aborted;
  }

  /** Ends the stream of records, so that the node connects again. */
  reconnect(): void {
    this.#stream.abort();
  }

  /** Turns away from a manager that gossip no longer hears, or hears at another address. The stream of records would take much longer to notice. */
  async check(): Promise<void> {
    const isSilent = (node: NodeRecord) =>
      [this.#hostOf(node), this.#outerHostOf(node)].some((host) => host === this.#current) &&
      !this.#isAlive(node);
    if (this.#nodes("manager").some(isSilent) || this.#movedHosts().length > 0) await this.#search();
  }

  /** Returns the managers that answer. */
  async survey(): Promise<readonly Id[]> {
    const managers = this.#nodes("manager");
    const statuses = await this.#statuses(managers.map((node) => this.#hostOf(node)));
    return managers
      .filter((node) => statuses.some(({ host }) => host === this.#hostOf(node)))
      .map(({ id }) => id);
  }

  /**
   * Turns to a manager that has restored the cluster from a backup. So a former manager learns that it was replaced. Gossip does not
   * hear the new manager, because a restore brings new keys.
   */
  async followRestore(): Promise<void> {
    const known = this.#init.records.fabric?.restored ?? 0;
    const statuses = await this.#statuses(this.#someSilent().map((node) => this.#hostOf(node)));
    const newer = statuses.find(({ Restored }) => Restored > known);
    if (newer !== undefined) this.#turnTo(newer.host);
  }

  /** Whether a manager of this cluster answers at an address. */
  async answersAt(host: string): Promise<boolean> {
    const answers = this.#connect(host)
      .call(managerRoutes.status)
      .then(
        () => true,
        (error: unknown) => isWeftError(error, "NODE_CLONED"),
      );
    return (await within(this.#init.clock, surveyMs, answers)) ?? false;
  }

  /**
   * Turns to a manager at an address that a user has named, and keeps the address. Throws the manager's errors, MANAGER_UNREACHABLE,
   * and CERTIFICATE_REJECTED for a manager of another cluster; then nothing has changed.
   */
  async moveTo(manager: ManagerAddress): Promise<void> {
    const { records } = this.#init;
    await this.#open(manager).call(managerRoutes.status);
    await records.putMember({ ...records.joined, manager });
    this.#turnTo(manager.host);
    this.reconnect();
  }

  async #ask<T>(request: (manager: ManagerConnection) => Promise<T>): Promise<T> {
    const [host = "", ...others] = this.#hosts();
    if (others.length === 0) return request(this.#connect(host));
    const { at, answer } = await this.#firstAnswer(request, host, others);
    if (at !== host) this.#turnTo(at);
    return answer;
  }

  /** Whether a manager at a known host has a quorum. The node turns to that manager. */
  async #findQuorum(): Promise<boolean> {
    try {
      await this.#ask(async (manager) => {
        const { HasQuorum } = await manager.call(managerRoutes.status);
        if (!HasQuorum) throw new WeftError("NO_QUORUM", "the manager has no quorum");
      });
      return true;
    } catch {
      return false; // the next request reports the reason
    }
  }

  /** Looks for a manager with a quorum. If there is none, asks at other hosts: the managers may have moved, or may all have been replaced. */
  async #search(): Promise<void> {
    if (await within(this.#init.clock, askNextAfterMs * this.#hosts().length, this.#findQuorum())) return;
    const silent = this.#someSilent().filter(({ role }) => role === "worker");
    // A worker that gossip hears may have been promoted meanwhile, so each search asks another one.
    const workers = this.#nodes("worker");
    const next = workers[this.#turns % workers.length];
    const hosts = [...silent, ...(next === undefined ? [] : [next])].map((node) => this.#hostOf(node));
    const statuses = await this.#statuses([...this.#movedHosts(), ...hosts]);
    const other = statuses.find(({ HasQuorum }) => HasQuorum);
    if (other !== undefined) this.#turnTo(other.host);
  }

  /** Returns the addresses at which gossip hears managers that the records have elsewhere. Gossip can be forged. */
  #movedHosts(): readonly string[] {
    return this.#nodes("manager").flatMap(({ id, address }) => {
      const heard = this.#init.gossip()?.addressOf(id) ?? address;
      return heard === address ? [] : [heard];
    });
  }

  /** Returns all records from the host that the records lack, if there is one and it sends them in time. Throws NODE_REMOVED. */
  async #fetchUnrecorded(signal: AbortSignal): Promise<RecordChanges | undefined> {
    const host = this.#unrecorded;
    if (host === undefined) return undefined;
    this.#unrecorded = this.#current = undefined;
    const done = new AbortController();
    const first = async () => {
      for await (const all of this.#connect(host).records(AbortSignal.any([signal, done.signal]))) return all;
      return undefined;
    };
    try {
      return await within(this.#init.clock, surveyMs, first());
    } catch (error) {
      if (isWeftError(error, "NODE_REMOVED")) throw error;
      return undefined; // the recorded managers get their turn, and the next search may find the host again
    } finally {
      done.abort();
    }
  }

  /** Returns some nodes that gossip does not hear: all such managers, and other workers each time. */
  #someSilent(): readonly NodeRecord[] {
    const silent = (role: NodeRecord["role"]) => this.#nodes(role).filter((node) => !this.#isAlive(node));
    const workers = silent("worker");
    const first = (++this.#turns * workersAtOnce) % workers.length;
    return [
      ...silent("manager"),
      ...[...workers.slice(first), ...workers.slice(0, first)].slice(0, workersAtOnce),
    ];
  }

  /** Returns the status of each host that answers as a manager in time. */
  async #statuses(hosts: readonly string[]) {
    const statuses = hosts.map(async (host) => ({
      host,
      ...(await this.#connect(host).call(managerRoutes.status)),
    }));
    const timely = await Promise.all(
      statuses.map((status) =>
        within(
          this.#init.clock,
          surveyMs,
          status.catch(() => undefined), // no manager answers there
        ),
      ),
    );
    return timely.flatMap((status) => status ?? []);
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
        if (isManagerAway(error) || isWeftError(error, "CERTIFICATE_REJECTED")) throw error;
      })
      .then(() => ({ at: host, answer }));
    if (next === undefined) return own;
    const early = await within(
      this.#init.clock,
      askNextAfterMs,
      own.catch(() => undefined), // Promise.any() below gets the error
    );
    if (early !== undefined) return early;
    return Promise.any([own, this.#firstAnswer(request, next, rest)]).catch(({ errors }: AggregateError) => {
      throw errors.find((error) => isWeftError(error, "NO_QUORUM")) ?? errors[0];
    });
  }

  #turnTo(host: string): void {
    if (host !== this.#current) this.reconnect();
    if (this.#hosts().includes(host)) this.#current = host;
    else this.#unrecorded = host;
  }

  /** Returns where a manager may answer, the most promising host first. */
  #hosts(): readonly string[] {
    const { manager, node: own } = this.#init.records.joined;
    const rank = (node: NodeRecord) => (node.id === own ? 0 : this.#isAlive(node) ? 1 : 2);
    const managers = this.#nodes("manager").sort((a, b) => rank(a) - rank(b));
    const known = managers.map((node) => this.#outerHostOf(node));
    // Any worker can claim an address, and the join address may be the only way to a manager. So only a former manager's claim counts.
    const wasDemoted = this.#nodes("worker").some(
      (node) => advertisedAddressOf(node) === manager.host && this.#init.records.isRemoved(node.id),
    );
    const hosts = [
      ...known,
      ...(wasDemoted ? [] : [manager.host]),
      ...managers.map((node) => this.#hostOf(node)),
    ];
    return [...new Set([...hosts.filter((host) => host === this.#current), ...hosts])];
  }

  #hostOf({ id, address }: NodeRecord): string {
    const { node, management } = this.#init.records.joined;
    if (id === node && management !== undefined) return localAddressFor(management.listen.host);
    return address;
  }

  /** A node asks outside WireGuard first. Only there can it hear that it was removed, and only there does a manager tell it from a clone. */
  #outerHostOf(node: NodeRecord): string {
    const host = this.#hostOf(node);
    return host === node.address ? advertisedAddressOf(node) : host;
  }

  #nodes(role: NodeRecord["role"]): NodeRecord[] {
    return this.#init.records.nodes.filter((node) => node.role === role);
  }

  #isAlive({ id }: NodeRecord): boolean {
    return this.#init.gossip()?.isAlive(id) === true;
  }

  get #heartbeatTimeout(): number {
    return (this.#init.records.fabric?.times ?? defaultTimes).heartbeatTimeout;
  }

  #connect(host: string): ManagerConnection {
    const member = this.#init.records.joined;
    // A kept connection must not outlive this node's certificate, the CAs, or the other end's role.
    const basis = JSON.stringify([
      member.credentials.certificate,
      member.credentials.ca,
      member.manager.port,
      this.#heartbeatTimeout,
      this.#nodes("manager").map(({ id }) => id),
    ]);
    if (basis !== this.#basis || this.#connections.size > mostConnections) this.#connections.clear(); // the manager closes idle ones
    this.#basis = basis;
    const connection = this.#connections.get(host) ?? this.#open({ ...member.manager, host });
    this.#connections.set(host, connection);
    return connection;
  }

  #open(manager: ManagerAddress): ManagerConnection {
    const { records, network } = this.#init;
    return network.connect({ ...records.joined, manager }, (id) => records.isRemoved(id), {
      daemon: this.#daemon,
      heartbeatTimeout: this.#heartbeatTimeout,
    });
  }
}

/** Returns where this host itself reaches a server that listens on `host`. */
export function localAddressFor(host: string): string {
  return host === "0.0.0.0" ? "127.0.0.1" : host === "::" ? "::1" : host;
}
