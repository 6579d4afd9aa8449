import { type Clock, type Id, isWeftError, newId, type Random, WeftError, within } from "../../core/index.ts";
import type { EndpointGossip } from "../endpoints/endpoint-gossip.ts";
import type { ManagerConnection, NodeNetwork } from "../node/node-network.ts";
import { maxKnown, type RecordChanges } from "../protocol.ts";
import { digestOf, withKnown } from "../records/known-records.ts";
import type { ManagerAddress } from "../records/member-record.ts";
import type { NodeRecords } from "../records/node-records.ts";
import { defaultTimes } from "../records/node-status.ts";
import { advertisedAddressOf, type NodeRecord } from "../records/records.ts";
import type { ManagerCaller, ManagerRoute } from "./manager-route.ts";
import { managerRoutes } from "./routes.ts";

export interface ManagersInit {
  readonly records: NodeRecords;
  readonly network: NodeNetwork;
  readonly clock: Clock;
  readonly random: Random;
  readonly gossip: () => EndpointGossip | undefined;
}

/** How long to wait for a manager before also sending the request to the next one. */
const hedgeDelayMs = 1500;
const statusTimeoutMs = 3000;
const workerBatchSize = 8;
const maxConnections = 64;

/** Whether an error means the manager is unavailable, so a retry or another manager may succeed. */
export function isManagerUnavailable(error: unknown): boolean {
  return (
    isWeftError(error) &&
    ["MANAGER_UNREACHABLE", "RESPONSE_LOST", "NO_QUORUM", "NOT_A_MANAGER"].includes(error.code)
  );
}

/**
 * A node's RPC client for the managers. It fails over when the current manager is slow or down.
 *
 * Only the addresses in the node records and the join address are trusted. Any other address could be a
 * malicious worker's proxy that withholds updates, so it is only used to fetch one snapshot.
 */
export class Managers implements ManagerCaller {
  readonly #init: ManagersInit;
  /** The manager host that responded last. */
  #current: string | undefined;
  /** An address where a manager responded. It is untrusted because it is not in the node records. */
  #unrecorded: string | undefined;
  #stream = new AbortController();
  /** Round-robin cursor over workers. */
  #cursor = 0;
  /** Cached connections by host, and the settings they were created with. */
  readonly #connections = new Map<string, ManagerConnection>();
  #cacheKey = "";
  /** Instance ID that distinguishes this daemon from one on a cloned host. */
  readonly #daemon: Id;
  #cloned: WeftError | undefined;

  constructor(init: ManagersInit) {
    this.#init = init;
    this.#daemon = newId(init.random);
  }

  /** Tries each manager in turn until one responds. The request must be idempotent. */
  call<Body, Result>(
    route: ManagerRoute<never, Body, Result>,
    body?: Body,
    reference?: string,
  ): Promise<Result> {
    if (this.#cloned !== undefined) return Promise.reject(this.#cloned);
    return this.#request((manager) => manager.call(route, body, reference));
  }

  /** Fails all later calls with `error`, so that a cloned host cannot impersonate the original node. */
  markCloned(error: WeftError): void {
    this.#cloned = error;
  }

  /** Returns the connection to one manager. Throws NOT_A_MANAGER for an unknown node. */
  at(node: Id): ManagerConnection {
    const record = this.#init.records.node(node);
    if (record === undefined) throw new WeftError("NOT_A_MANAGER", `node ${node} has left the cluster`);
    return this.#connect(this.#hostOf(record));
  }

  /** Streams a snapshot and then changes from one manager. Ends on failover. */
  async *records(signal: AbortSignal): AsyncIterable<RecordChanges> {
    if (this.#current !== undefined || this.#nodes("manager").length > 1) await this.#search();
    const fetched = await this.#fetchUnrecorded(signal);
    if (fetched !== undefined) yield fetched;
    const stream = new AbortController();
    this.#stream = stream;
    const [host = ""] = this.#hosts();
    this.#current = host;
    try {
      const known = this.#init.records.entries().slice(0, maxKnown);
      const messages = this.#connect(host).records(
        AbortSignal.any([signal, stream.signal]),
        known.map(digestOf).join(""),
      );
      for await (const message of messages) yield withKnown(message, known.splice(0)); // only the first message needs them
    } catch (error) {
      if (!stream.signal.aborted) throw error;
    }
  }

  /** Whether this node closed the last record stream itself, and so can reconnect without backoff. */
  get hasSwitched(): boolean {
    return this.#stream.signal.aborted;
  }

  /** Closes the record stream to force a reconnect. */
  reconnect(): void {
    this.#stream.abort();
  }

  /**
   * Fails over early if gossip reports that the current manager is down or that a manager has a new IP
   * address.
   */
  async check(): Promise<void> {
    const isSilent = (node: NodeRecord) =>
      [this.#hostOf(node), this.#outerHostOf(node)].some((host) => host === this.#current) &&
      !this.#isAlive(node);
    if (this.#nodes("manager").some(isSilent) || this.#movedHosts().length > 0) await this.#search();
  }

  /** Returns the IDs of the reachable managers. */
  async reachable(): Promise<readonly Id[]> {
    const managers = this.#nodes("manager");
    const statuses = await this.#statuses(managers.map((node) => this.#hostOf(node)));
    return managers
      .filter((node) => statuses.some(({ host }) => host === this.#hostOf(node)))
      .map(({ id }) => id);
  }

  /**
   * Switches to a manager that has restored the cluster from a backup. This is how an old manager learns that
   * it was replaced. It can't find out through gossip, because a restore changes the gossip keys.
   */
  async followRestore(): Promise<void> {
    const known = this.#init.records.fabric?.restored ?? 0;
    const statuses = await this.#statuses(this.#sampleSilent().map((node) => this.#hostOf(node)));
    const newer = statuses.find(({ Restored }) => Restored > known);
    if (newer !== undefined) this.#switchTo(newer.host);
  }

  /** Whether one of this cluster's managers responds at `host`. */
  async respondsAt(host: string): Promise<boolean> {
    const responds = this.#connect(host)
      .call(managerRoutes.status)
      .then(
        () => true,
        (error: unknown) => isWeftError(error, "NODE_CLONED"),
      );
    return (await within(this.#init.clock, statusTimeoutMs, responds)) ?? false;
  }

  /**
   * Switches to a user-specified manager address and persists it. Throws manager errors, MANAGER_UNREACHABLE,
   * or CERTIFICATE_REJECTED if the manager belongs to another cluster. Nothing changes on failure.
   */
  async moveTo(manager: ManagerAddress): Promise<void> {
    const { records } = this.#init;
    await this.#open(manager).call(managerRoutes.status);
    await records.putMember({ ...records.joined, manager });
    this.#switchTo(manager.host);
    this.reconnect();
  }

  async #request<T>(request: (manager: ManagerConnection) => Promise<T>): Promise<T> {
    const [host = "", ...others] = this.#hosts();
    if (others.length === 0) return request(this.#connect(host));
    const { at, response } = await this.#firstResponse(request, host, others);
    if (at !== host) this.#switchTo(at);
    return response;
  }

  /** Switches to a known manager that has quorum. Returns false if there is none. */
  async #findQuorum(): Promise<boolean> {
    try {
      await this.#request(async (manager) => {
        const { HasQuorum } = await manager.call(managerRoutes.status);
        if (!HasQuorum) throw new WeftError("NO_QUORUM", "the manager has no quorum");
      });
      return true;
    } catch {
      return false; // the next request reports the reason
    }
  }

  /** Finds a manager with quorum, trying other hosts in case the managers moved or were replaced. */
  async #search(): Promise<void> {
    if (await within(this.#init.clock, hedgeDelayMs * this.#hosts().length, this.#findQuorum())) return;
    const silent = this.#sampleSilent().filter(({ role }) => role === "worker");
    // A live worker may have been promoted since, so each search tries a different one.
    const workers = this.#nodes("worker");
    const next = workers[this.#cursor % workers.length];
    const hosts = [...silent, ...(next === undefined ? [] : [next])].map((node) => this.#hostOf(node));
    const statuses = await this.#statuses([...this.#movedHosts(), ...hosts]);
    const other = statuses.find(({ HasQuorum }) => HasQuorum);
    if (other !== undefined) this.#switchTo(other.host);
  }

  /** Returns new manager addresses learned from gossip. They are untrusted, as they can be forged. */
  #movedHosts(): readonly string[] {
    return this.#nodes("manager").flatMap(({ id, address }) => {
      const gossiped = this.#init.gossip()?.addressOf(id) ?? address;
      return gossiped === address ? [] : [gossiped];
    });
  }

  /** Tries to fetch one record snapshot from the manager at `#unrecorded`. Throws NODE_REMOVED. */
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
      return await within(this.#init.clock, statusTimeoutMs, first());
    } catch (error) {
      if (isWeftError(error, "NODE_REMOVED")) throw error;
      return undefined; // fall back to recorded managers; the next search may retry this host
    } finally {
      done.abort();
    }
  }

  /** Samples the nodes gossip cannot reach: every manager, and a rotating subset of workers. */
  #sampleSilent(): readonly NodeRecord[] {
    const silent = (role: NodeRecord["role"]) => this.#nodes(role).filter((node) => !this.#isAlive(node));
    const workers = silent("worker");
    const first = (++this.#cursor * workerBatchSize) % workers.length;
    return [
      ...silent("manager"),
      ...[...workers.slice(first), ...workers.slice(0, first)].slice(0, workerBatchSize),
    ];
  }

  /** Requests manager status from each host and returns the responses that arrive in time. */
  async #statuses(hosts: readonly string[]) {
    const statuses = hosts.map(async (host) => ({
      host,
      ...(await this.#connect(host).call(managerRoutes.status)),
    }));
    const timely = await Promise.all(
      statuses.map((status) =>
        within(
          this.#init.clock,
          statusTimeoutMs,
          status.catch(() => undefined), // not a live manager
        ),
      ),
    );
    return timely.flatMap((status) => status ?? []);
  }

  /**
   * Sends a hedged request to the managers and returns the first response, which may be an error response. If
   * no manager is available, throws the most informative error.
   */
  async #firstResponse<T>(
    request: (manager: ManagerConnection) => Promise<T>,
    host: string,
    [next, ...rest]: readonly string[],
  ): Promise<{ readonly at: string; readonly response: Promise<T> }> {
    const response = request(this.#connect(host));
    const own = response
      .catch((error: unknown) => {
        if (isManagerUnavailable(error) || isWeftError(error, "CERTIFICATE_REJECTED")) throw error;
      })
      .then(() => ({ at: host, response }));
    if (next === undefined) return own;
    const early = await within(
      this.#init.clock,
      hedgeDelayMs,
      own.catch(() => undefined), // Promise.any() below gets the error
    );
    if (early !== undefined) return early;
    return Promise.any([own, this.#firstResponse(request, next, rest)]).catch(
      ({ errors }: AggregateError) => {
        throw errors.find((error) => isWeftError(error, "NO_QUORUM")) ?? errors[0];
      },
    );
  }

  #switchTo(host: string): void {
    if (host !== this.#current) this.reconnect();
    if (this.#hosts().includes(host)) this.#current = host;
    else this.#unrecorded = host;
  }

  /** Returns candidate manager addresses, best first. */
  #hosts(): readonly string[] {
    const { manager, node: own } = this.#init.records.joined;
    const rank = (node: NodeRecord) => (node.id === own ? 0 : this.#isAlive(node) ? 1 : 2);
    const managers = this.#nodes("manager").sort((a, b) => rank(a) - rank(b));
    const known = managers.map((node) => this.#outerHostOf(node));
    // Keep the join address unless it belongs to a demoted manager. It may be the only route to a manager, so
    // a worker must not be able to disable it by advertising the same address.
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

  /**
   * Returns a manager's address outside the WireGuard tunnel. It is preferred because removed nodes can still
   * reach it, and it lets the manager tell a node from its clone.
   */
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
    // Drop cached connections when the certificate, the CAs or the set of managers changes.
    const cacheKey = JSON.stringify([
      member.credentials.certificate,
      member.credentials.ca,
      member.manager.port,
      this.#heartbeatTimeout,
      this.#nodes("manager").map(({ id }) => id),
    ]);
    if (cacheKey !== this.#cacheKey || this.#connections.size > maxConnections) this.#connections.clear(); // the manager closes idle ones
    this.#cacheKey = cacheKey;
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

/** Returns the address for connecting locally to a server that listens on `host`. */
export function localAddressFor(host: string): string {
  return host === "0.0.0.0" ? "127.0.0.1" : host === "::" ? "::1" : host;
}
