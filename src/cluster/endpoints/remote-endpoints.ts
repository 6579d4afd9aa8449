import { createHash } from "node:crypto";
import {
  type Clock,
  deepEqual,
  type Id,
  type IpAddress,
  isId,
  isIpv4,
  type Job,
  type Jobs,
  macFromIpv4,
} from "../../core/index.ts";
import type { Controller, RemoteRecord, RemoteUpdate } from "../../network/cnm/index.ts";
import type { ClusterFeature, EndpointClaims } from "../feature.ts";
import type { HostProbes } from "../liveness/host-probes.ts";
import { SilentHosts } from "../liveness/silent-hosts.ts";
import type { NodeOverlay } from "../overlay/node-overlay.ts";
import type { EntryText } from "../protocol.ts";
import type { NodeRecords } from "../records/node-records.ts";
import type { ClusterNetwork, NodeRecord } from "../records/records.ts";
import type { DroppedEntries } from "./dropped-entries.ts";
import { validEndpoints } from "./endpoint-claims.ts";
import { readEntry } from "./endpoint-entry.ts";
import type { EndpointGossip } from "./endpoint-gossip.ts";

export interface RemoteEndpointsInit {
  readonly records: NodeRecords;
  readonly controller: Controller;
  readonly clock: Clock;
  readonly overlay: NodeOverlay;
  readonly probes: HostProbes;
  readonly dropped: DroppedEntries;
  readonly jobs: Jobs;
  readonly features: readonly ClusterFeature[];
  readonly gossip: () => EndpointGossip | undefined;
}

/** How long a live node's endpoint may be missing from gossip before it is removed. */
const missingMs = 2000;
/**
 * The pause after each diff, as a multiple of the diff's duration. Keeps gossip from hogging the event loop.
 */
const pauseFactor = 4;
/** Caps the cooldown, in case the whole process stalled during the diff. */
const maxPauseMs = 2000;
/** Time and size budget for one diff pass. The controller applies its changes as one batch. */
const slice = { ms: 50, changes: 1024 };

/** A network's pending changes since its last diff. */
interface PendingDiff {
  /** Nodes whose entries changed, oldest first. */
  readonly nodes: Set<Id>;
  /** Whether every node needs to be diffed. */
  isFull: boolean;
  readonly deleted: Set<Id>;
}

/**
 * Syncs the controller's remote endpoints with gossip, validating them against the managers' records. If
 * gossip loses contact with a node, that node's endpoints stay resolvable as long as its host is reachable.
 */
export class RemoteEndpoints {
  readonly #init: RemoteEndpointsInit;
  readonly #hosts: SilentHosts;
  readonly #job: Job;
  /** Networks waiting to be diffed, oldest first. */
  readonly #due = new Map<Id, PendingDiff>();
  #isDiffScheduled = false;
  /** When each remote endpoint went missing from gossip, in monotonic ms. */
  readonly #missing = new Map<Id, number>();
  /** Cache of gossip entries with their IDs rewritten by {@link localIdOf}, to avoid rehashing. */
  readonly #local = new WeakMap<RemoteRecord, RemoteRecord>();
  /** Nodes with rejected entries, by network. They are rechecked in case our address records were stale. */
  #rejected = new Map<Id, Set<Id>>();
  /** Cache of the endpoints parsed from other nodes' shutdown notices. */
  readonly #parsed = new WeakMap<EntryText, RemoteRecord | string>();
  /** The earliest time gossip may trigger another diff, in monotonic ms. */
  #nextDiff = 0;

  constructor(init: RemoteEndpointsInit) {
    this.#init = init;
    this.#hosts = new SilentHosts(init);
    this.#job = init.jobs.add("remote endpoint updates");
  }

  /** Queues a gossip change for batched processing; see EndpointGossipInit.onChange. */
  handleChange(network: Id, node: Id, deleted?: string): void {
    const due = this.#dueOf(network);
    due.nodes.add(node);
    if (deleted !== undefined) due.deleted.add(localIdOf(network, node, deleted));
    this.#scheduleDiff();
  }

  /**
   * Resyncs one network immediately, or all networks incrementally. This picks up record changes and any
   * deletions that happened while this node was unsubscribed.
   */
  check(network?: Id): void {
    const ids = network === undefined ? this.#init.records.networks.map(({ id }) => id) : [network];
    for (const id of ids) this.#dueOf(id).isFull = true;
    if (network === undefined) this.#diffPending([...this.#due.keys()], slice);
    else this.#diffPending(ids, { ms: Number.POSITIVE_INFINITY, changes: Number.POSITIVE_INFINITY });
  }

  /** Revalidates rejected entries after address assignments have changed. */
  recheckRejected(): void {
    const rejected = this.#rejected;
    this.#rejected = new Map();
    for (const [network, nodes] of rejected) for (const node of nodes) this.handleChange(network, node);
  }

  /** Probes hosts that gossip can't reach, and removes dead ones from DNS. Call twice per second. */
  probe(): void {
    const { records, gossip, overlay } = this.#init;
    const silent = overlay.isOnAnyNetwork
      ? records.nodes.filter(({ id }) => gossip()?.isAlive(id) === false)
      : [];
    if (this.#hosts.check(silent)) this.check();
  }

  /**
   * Before the daemon stops, installs forwarding entries for other nodes' spare IPv4 addresses. Containers
   * that start on those nodes can then reach local containers while the daemon is down. After a restart,
   * entries that gossip doesn't confirm are removed. Never rejects.
   */
  async preinstallSpares(): Promise<void> {
    const { records, controller, gossip } = this.#init;
    const updates = records.networks
      .filter(({ id, driver }) => driver === "overlay" && gossip()?.hasJoined(id))
      .flatMap(({ id: network }) => {
        const used = new Set(controller.remotes(network).flatMap(({ addresses }) => addresses));
        return records.addresses.of(network).flatMap(({ holder, address }): RemoteUpdate[] => {
          const node = records.node(holder);
          if (node === undefined || node === records.own || used.has(address) || !isIpv4(address)) return [];
          const route = { addresses: [address], macAddress: macFromIpv4(address), vtep: node.vtep };
          return [
            {
              kind: "endpoint",
              endpoint: {
                id: localIdOf(network, holder, address),
                network,
                node: holder,
                names: [],
                ...route,
              },
            },
          ];
        });
      });
    await controller.updateRemotes(updates).catch(() => {}); // the controller is closed
  }

  /**
   * Removes all remote endpoints so that the tunnels stop accepting packets. Once this host leaves the
   * cluster, containers on other nodes are no longer blocked from sending to its VXLAN port. Never rejects.
   */
  forgetAll(): Promise<void> {
    const { records, controller } = this.#init;
    const remotes = records.networks.flatMap(({ id }) => controller.remotes(id));
    return this.#apply(remotes.map(({ id }) => ({ kind: "end", id })));
  }

  /** Returns a network's valid local and remote endpoints, excluding those on dead hosts. */
  all(network: Id): readonly RemoteRecord[] {
    const { records, gossip } = this.#init;
    const record = records.networks.find(({ id }) => id === network);
    const gossiped = byNode(gossip()?.endpoints(network) ?? []);
    if (record === undefined) return [];
    return records.nodes.flatMap((node) => {
      const entries =
        gossiped.get(node.id) ?? (this.#hosts.isDead(node.id) ? [] : this.#fromNotice(network, node.id));
      return this.#validate(record, { node, endpoints: entries, previous: [], reject: () => {} });
    });
  }

  /** Syncs the IPsec peers with the endpoints on encrypted networks. Returns whether they changed. */
  syncPeers(added: readonly RemoteRecord[] = [], removed: ReadonlySet<Id> = new Set()): boolean {
    const { records, controller, overlay } = this.#init;
    const { peers } = overlay;
    const { revision } = peers;
    if (overlay.isEncrypting) {
      const staying = [...records.encrypted]
        .flatMap((id) => controller.remotes(id))
        .filter(({ id }) => !removed.has(id));
      peers.keepOnly(new Set(records.nodes.map(({ vtep }) => vtep)));
      peers.update(
        [...staying, ...added].flatMap(({ node, network, vtep, epoch }) =>
          epoch !== undefined && records.encrypted.has(network) && records.node(node)?.vtep === vtep
            ? [{ vtep, epoch }]
            : [],
        ),
      );
    } else peers.clear();
    return peers.revision !== revision;
  }

  #dueOf(network: Id): PendingDiff {
    const due = this.#due.get(network) ?? { nodes: new Set(), isFull: false, deleted: new Set() };
    this.#due.set(network, due);
    return due;
  }

  /** Schedules the next diff. If `applied` is given, the diff waits until that promise resolves. */
  #scheduleDiff(applied?: Promise<void>): void {
    if (this.#isDiffScheduled) return;
    this.#isDiffScheduled = true;
    const { clock } = this.#init;
    const diff = () => {
      this.#isDiffScheduled = false;
      const started = clock.monotonic();
      void this.#job.attempt(() => this.#diffPending([...this.#due.keys()], slice)); // synchronous
      const now = clock.monotonic();
      this.#nextDiff = now + Math.min(maxPauseMs, pauseFactor * (now - started));
    };
    const waitMs = () => this.#nextDiff - clock.monotonic();
    if (applied === undefined && waitMs() < 1) queueMicrotask(diff);
    else
      void Promise.resolve(applied)
        .then(() => clock.sleep(Math.max(1, waitMs())))
        .then(diff);
  }

  /** Applies pending gossip changes until `limit` is reached, and schedules another pass for the rest. */
  #diffPending(networks: readonly Id[], limit: typeof slice): void {
    let updates: readonly RemoteUpdate[] = [];
    try {
      for (const batch of this.#diff(networks, limit.ms)) {
        updates = updates.concat(batch);
        if (updates.length >= limit.changes) break;
      }
    } finally {
      const applied = this.#apply(updates);
      if (this.#due.size > 0) this.#scheduleDiff(applied);
    }
  }

  /** Yields a batch of updates per changed node. If the caller stops early, the rest stay queued. */
  *#diff(networks: readonly Id[], maxMs: number): Iterable<readonly RemoteUpdate[]> {
    const { records, controller, clock } = this.#init;
    const deadline = clock.monotonic() + maxMs;
    const gossip = this.#init.gossip();
    const byId = new Map(records.networks.map((record) => [record.id, record]));
    for (const network of networks) {
      const [record, due] = [byId.get(network), this.#due.get(network)];
      this.#due.delete(network);
      if (gossip === undefined || record === undefined || due === undefined) continue;
      const known = byNode(controller.remotes(network));
      const gossiped = byNode(gossip.endpoints(network));
      const { nodes } = due;
      if (due.isFull)
        for (const id of [
          ...known.keys(),
          ...gossiped.keys(),
          ...[...records.shutdownNotices.keys()].filter(isId),
        ])
          nodes.add(id);
      try {
        for (const id of nodes) {
          nodes.delete(id);
          const previous = known.get(id) ?? [];
          const node = records.node(id); // removed nodes may still gossip; new ones count once their record arrives
          const isTracked = node !== undefined && id !== records.own?.id && gossip.hasJoined(network);
          const remembered = previous.filter((one) => !due.deleted.has(one.id));
          const desired = isTracked
            ? this.#desired(gossip, record, node, gossiped.get(id) ?? [], remembered)
            : [];
          yield this.#updatesFor(previous, desired);
        }
      } finally {
        if (nodes.size > 0) this.#due.set(network, { ...due, isFull: false }); // after the other networks
      }
      if (clock.monotonic() > deadline) return;
    }
  }

  /** Returns the updates that turn `before` into `desired`. */
  #updatesFor(before: readonly RemoteRecord[], desired: readonly RemoteRecord[]): readonly RemoteUpdate[] {
    const previous = new Map(before.map((one) => [one.id, one]));
    const updates = desired.filter((endpoint) => !deepEqual(previous.get(endpoint.id), endpoint));
    for (const endpoint of desired) previous.delete(endpoint.id);
    for (const gone of previous.keys()) this.#missing.delete(gone);
    return [
      ...Array.from(previous.keys(), (gone) => ({ kind: "end", id: gone }) as const),
      ...updates.map((endpoint) => ({ kind: "endpoint", endpoint }) as const),
    ];
  }

  /** Returns the endpoints the controller should have for one node. */
  #desired(
    gossip: EndpointGossip,
    network: ClusterNetwork,
    node: NodeRecord,
    gossiped: readonly RemoteRecord[],
    remembered: readonly RemoteRecord[],
  ): readonly RemoteRecord[] {
    const entries = gossiped.length > 0 ? gossiped : this.#fromNotice(network.id, node.id);
    const published = new Map(entries.map((entry) => this.#withLocalId(entry)).map((one) => [one.id, one]));
    for (const id of published.keys()) this.#missing.delete(id);
    // After a restart, gossip is incomplete until it has resynced.
    const isComplete = gossip.isAlive(node.id) && !gossip.isWaiting(network.id);
    const kept = remembered.filter(({ id }) => !published.has(id) && !this.#isGone(id, isComplete));
    const reject = (endpoint: RemoteRecord, why: string) => {
      if (!published.has(endpoint.id) || gossiped.length === 0) return; // it was valid when published
      this.#init.dropped.addConflict(node.id, why, endpoint);
      this.#rejected.set(network.id, (this.#rejected.get(network.id) ?? new Set<Id>()).add(node.id));
    };
    const endpoints = [...published.values(), ...kept];
    const valid = this.#validate(network, { node, endpoints, previous: remembered, reject });
    if (gossiped.length === 0 && this.#hosts.isDead(node.id)) {
      // The host may reboot without weft's VXLAN firewall rules, so stop accepting its tunnel traffic.
      const hasShutDown = this.#init.records.shutdownNotices.get(node.id)?.Reason === "shutdown";
      return hasShutDown ? [] : valid.map((one) => ({ ...one, silent: true }));
    }
    const hasFailed = gossiped.length === 0 && gossip.hasFailed(node.id);
    const isOffline = hasFailed || this.#init.records.shutdownNotices.has(node.id);
    return isOffline ? valid.map((one) => ({ ...one, away: true })) : valid;
  }

  #isGone(endpoint: Id, isComplete: boolean): boolean {
    const now = this.#init.clock.monotonic();
    const since = isComplete ? (this.#missing.get(endpoint) ?? now) : now;
    if (isComplete) this.#missing.set(endpoint, since);
    else this.#missing.delete(endpoint);
    return now - since >= missingMs;
  }

  /** Returns the endpoints in a node's shutdown notice, in case this host missed them in gossip. */
  #fromNotice(network: Id, node: Id): readonly RemoteRecord[] {
    return (this.#init.records.shutdownNotices.get(node)?.Endpoints ?? [])
      .filter(({ Network }) => Network === network)
      .map((entry) => {
        const read = this.#parsed.get(entry) ?? readEntry(network, node, entry.Key, entry.Value);
        this.#parsed.set(entry, read);
        return read;
      })
      .filter((read) => typeof read !== "string");
  }

  /** Validates a node's endpoints against the cluster records and each feature's `checkClaims` hook. */
  #validate(
    network: ClusterNetwork,
    claims: Omit<EndpointClaims, "records" | "network">,
  ): readonly RemoteRecord[] {
    const { records, features } = this.#init;
    const holderOf = (address: IpAddress) => records.addresses.holderOf(network.id, address);
    let endpoints = validEndpoints(claims.endpoints, { node: claims.node, network, holderOf }, claims.reject);
    for (const feature of features)
      endpoints = feature.checkClaims?.({ ...claims, records, network: network.id, endpoints }) ?? endpoints;
    return endpoints;
  }

  #withLocalId(entry: RemoteRecord): RemoteRecord {
    const local = this.#local.get(entry) ?? { ...entry, id: localIdOf(entry.network, entry.node, entry.id) };
    this.#local.set(entry, local);
    return local;
  }

  /** Resolves once the controller has applied the updates. Never rejects. */
  #apply(updates: readonly RemoteUpdate[]): Promise<void> {
    if (updates.length === 0) return Promise.resolve();
    const { controller, records } = this.#init;
    const added = updates.flatMap((one) => (one.kind === "endpoint" ? [one.endpoint] : []));
    const removed = new Set(updates.map((one) => (one.kind === "endpoint" ? one.endpoint.id : one.id)));
    // Set up encryption before the endpoints become reachable.
    if (added.some(({ network }) => records.encrypted.has(network)) && this.syncPeers(added, removed))
      controller.planHost("encryption").catch(() => {}); // the next update retries and reports errors
    return controller.updateRemotes(updates).catch(() => {}); // the controller is closed
  }
}

/** Derives a remote endpoint's local ID. Hashed so that the sender cannot force an ID collision. */
function localIdOf(network: Id, node: Id, key: string): Id {
  return createHash("sha256").update(`${network} ${node} ${key}`).digest("hex") as Id; // 64 hexadecimal digits
}

function byNode(endpoints: readonly RemoteRecord[]): ReadonlyMap<Id, readonly RemoteRecord[]> {
  const groups = new Map<Id, RemoteRecord[]>();
  for (const endpoint of endpoints) {
    const group = groups.get(endpoint.node) ?? [];
    group.push(endpoint);
    groups.set(endpoint.node, group);
  }
  return groups;
}
