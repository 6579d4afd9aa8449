import { createHash } from "node:crypto";
import {
  type Clock,
  deepEqual,
  groupBy,
  type Id,
  type IpAddress,
  isIpv4,
  type Job,
  type Jobs,
  macFromIpv4,
} from "../../core/index.ts";
import { encodeKey } from "../../core/store/index.ts";
import type { Controller, RemoteRecord, RemoteUpdate } from "../../network/cnm/index.ts";
import type { ClusterFeature, EndpointClaims } from "../feature.ts";
import type { HostProbes } from "../liveness/host-probes.ts";
import { SilentHosts } from "../liveness/silent-hosts.ts";
import type { NodeOverlay } from "../overlay/node-overlay.ts";
import type { EntryText } from "../protocol.ts";
import { holderKey } from "../records/address-holders.ts";
import type { NodeRecords } from "../records/node-records.ts";
import { shutdownNoticeTable } from "../records/node-status.ts";
import { type ClusterNetwork, type NodeRecord, networkTable, nodeTable } from "../records/records.ts";
import { desiredEndpoints, endpointUpdates, type NodeView, withLearnedTimes } from "./desired-endpoints.ts";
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

/** Time and size budget for one pass. The controller applies a pass's changes as one batch. */
const passBudget = { ms: 50, changes: 1024 };
/** The job is woken by changes, so this is only a fallback. It is also the interval between full checks. */
const idleMs = 60_000;

/** One node's endpoints on one network. */
type Source = readonly [network: Id, node: Id];

/**
 * Keeps the controller's remote endpoints in line with {@link desiredEndpoints}. A source is validated again
 * when its gossip, node, host state or network changes, or a record that its last validation read.
 */
export class RemoteEndpoints {
  readonly #init: RemoteEndpointsInit;
  readonly #hosts: SilentHosts;
  readonly #job: Job;
  /** The work queue, oldest first. */
  readonly #queue = new Map<string, Source>();
  /** The sources whose validation has read a key of `NodeRecords.changedKeys` since the last full check. */
  readonly #readers = new Map<string, readonly Source[]>();
  /** Sources with rejected entries, which are reported if they persist, or updates that may not have applied. */
  readonly #unsettled = new Map<string, Source>();
  /** The gossip instance at the last full check, and when the next one is due, in monotonic ms. */
  #fullCheck: { readonly gossip: EndpointGossip | undefined; readonly due: number } | undefined;
  /** Cache of gossip entries with their IDs rewritten by {@link localIdOf}, to avoid rehashing. */
  readonly #local = new WeakMap<RemoteRecord, RemoteRecord>();
  /** Cache of the endpoints parsed from other nodes' shutdown notices. */
  readonly #parsed = new WeakMap<EntryText, RemoteRecord | string>();
  /** See `#mayBeReplayed`. */
  readonly #freshness = new Map<string, "refreshing" | "fresh">();
  /** Set by {@link preinstallSpares}, whose entries another pass would remove. */
  #isStopping = false;
  /** Resolves once the controller has applied the updates so far. Never rejects. */
  applied: Promise<void> = Promise.resolve();

  constructor(init: RemoteEndpointsInit) {
    this.#init = init;
    this.#hosts = new SilentHosts(init);
    this.#job = init.jobs.add("remote endpoint updates");
    void this.#job.repeat({ delayMs: idleMs }, () => this.#drainQueue());
    // A displaced endpoint may still be valid, and must come back once its rival is gone.
    const unsubscribe = init.controller.watchDisplaced(({ network, node }) =>
      this.#unsettled.set(`${network} ${node}`, [network, node]),
    );
    init.jobs.signal.addEventListener("abort", unsubscribe);
  }

  /** Whether every live node's endpoints have arrived and been passed to the controller. */
  get isCurrent(): boolean {
    const { networks, nodes } = this.#init.records;
    const gossip = this.#init.gossip();
    if (gossip === undefined || this.#queue.size > 0) return false;
    const isKnown = (network: Id, node: Id) =>
      gossip.entriesOf(network, node) !== undefined &&
      this.#freshness.get(`${network} ${node}`) !== "refreshing";
    const live = nodes.filter(({ id }) => !gossip.hasFailed(id));
    return networks.every(({ id }) => !gossip.hasJoined(id) || live.every((node) => isKnown(id, node.id)));
  }

  /** Queues a node's endpoints on a network for reconciliation. */
  handleChange(network: Id, node: Id): void {
    this.#queue.set(`${network} ${node}`, [network, node]);
    this.#job.wake();
  }

  /** Reconciles one network immediately, or queues all networks. */
  check(network?: Id): void {
    if (network === undefined) {
      this.#readers.clear();
      for (const { id } of this.#init.records.networks) this.#queueNetwork(id);
      return;
    }
    const installed = this.#installedOn(network);
    void this.#apply(
      this.#nodesOn(network).flatMap((node) => this.#plan(network, node, installed.get(node))),
    );
  }

  /** Queues the sources that depend on changed records. */
  handleRecords(keys: readonly string[] | "all"): void {
    if (keys === "all") this.check();
    else for (const key of keys) this.#queueDependents(key);
  }

  /**
   * Queues the unsettled sources. Queues everything when gossip has started, and once a minute as a safety
   * net.
   */
  recheck(): void {
    for (const source of this.#unsettled.values()) this.handleChange(...source);
    this.#unsettled.clear();
    const [gossip, now] = [this.#init.gossip(), this.#init.clock.monotonic()];
    if (this.#fullCheck !== undefined && this.#fullCheck.gossip === gossip && now < this.#fullCheck.due)
      return;
    this.#fullCheck = { gossip, due: now + idleMs };
    this.check();
  }

  /** Probes hosts that gossip can't reach, and removes dead ones from DNS. Call twice per second. */
  probe(): void {
    const { records, gossip, overlay } = this.#init;
    // A failed node's last list is still relayed, so its host must be checked before this node joins a network.
    const silent = records.nodes.filter(({ id }) =>
      overlay.isOnAnyNetwork ? gossip()?.isAlive(id) === false : gossip()?.hasFailed(id),
    );
    for (const node of this.#hosts.check(silent)) this.#queueNode(node);
  }

  /**
   * Before the daemon stops, installs forwarding entries for other nodes' spare IPv4 addresses. Containers
   * that start on those nodes can then reach local containers while the daemon is down. After a restart,
   * entries that gossip doesn't confirm are removed. Never rejects.
   */
  async preinstallSpares(): Promise<void> {
    const { records, controller, gossip } = this.#init;
    this.#isStopping = true;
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
    const { records } = this.#init;
    const record = records.get(networkTable, network);
    if (record === undefined) return [];
    return records.nodes.flatMap((node) => {
      const view = { ...this.#viewOf(network, node.id, (entry) => entry), installed: [] };
      const validate = (endpoints: readonly RemoteRecord[]) =>
        this.#validate(record, { node, endpoints, previous: [], reject: () => {} }, () => {});
      return desiredEndpoints(view, validate).filter(({ silent }) => !silent);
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

  #queueDependents(key: string): void {
    const id = key.slice(key.lastIndexOf("/") + 1) as Id; // the three tables below are keyed by ID
    if (key === networkTable.keyPrefix + id) this.#queueNetwork(id);
    if (key === nodeTable.keyPrefix + id || key === shutdownNoticeTable.keyPrefix + id) this.#queueNode(id);
    for (const source of this.#readers.get(key) ?? []) this.handleChange(...source);
    this.#readers.delete(key);
  }

  #queueNetwork(network: Id): void {
    for (const node of this.#nodesOn(network)) this.handleChange(network, node);
  }

  #queueNode(node: Id): void {
    for (const { id } of this.#init.records.networks) this.handleChange(id, node);
  }

  async #drainQueue(): Promise<void> {
    const { clock, jobs } = this.#init;
    while (this.#queue.size > 0 && !jobs.signal.aborted) {
      const applied = this.#apply(this.#planPass());
      if (this.#queue.size === 0) return;
      // There is a backlog, so let the controller and the event loop catch up.
      await applied;
      await clock.sleep(1);
    }
  }

  /** Takes sources from the queue until the budget is spent, and returns their updates. */
  #planPass(): readonly RemoteUpdate[] {
    const { clock } = this.#init;
    const deadline = clock.monotonic() + passBudget.ms;
    const byNetwork = new Map<Id, ReadonlyMap<Id, readonly RemoteRecord[]>>();
    const updates: RemoteUpdate[] = [];
    for (const [key, [network, node]] of this.#queue) {
      this.#queue.delete(key);
      const installed = byNetwork.getOrInsertComputed(network, () => this.#installedOn(network));
      updates.push(...this.#plan(network, node, installed.get(node)));
      if (updates.length >= passBudget.changes || clock.monotonic() > deadline) break;
    }
    return updates;
  }

  /** Returns the updates for one node's endpoints on one network. */
  #plan(network: Id, id: Id, installed: readonly RemoteRecord[] = []): readonly RemoteUpdate[] {
    const { records, dropped } = this.#init;
    const gossip = this.#init.gossip();
    const record = records.get(networkTable, network);
    if (gossip === undefined || record === undefined || this.#isStopping) return [];
    const node = records.node(id);
    if (node === undefined || id === records.own?.id || !gossip.hasJoined(network))
      return endpointUpdates(installed, []);

    const view = { ...this.#viewOf(network, id, (entry) => this.#withLocalId(entry)), installed };
    if (this.#mayBeReplayed(gossip, network, node, view)) view.gossiped = undefined;
    const source: Source = [network, id];
    const onRead = (key: string) => {
      const readers = this.#readers.get(key) ?? [];
      if (!readers.some((one) => deepEqual(one, source))) this.#readers.set(key, [...readers, source]);
    };
    const reject = (endpoint: RemoteRecord, why: string) => {
      this.#unsettled.set(`${network} ${id}`, source);
      // An unreachable node can't withdraw entries that were valid when it published them.
      if (view.gossiped !== undefined && !view.hasFailed) dropped.addConflict(id, why, endpoint);
    };
    const validate = (endpoints: readonly RemoteRecord[]) =>
      this.#validate(record, { node, endpoints, previous: installed, reject }, onRead);
    const desired = withLearnedTimes(desiredEndpoints(view, validate), installed, this.#init.clock.now());
    const updates = endpointUpdates(installed, desired);
    if (updates.length > 0) this.#unsettled.set(`${network} ${id}`, source);
    return updates;
  }

  /**
   * Installed endpoints survive a restart, but gossip versions don't, so a peer could remove them by relaying
   * an old list. The first change after a restart therefore waits until the list has been fetched again.
   */
  #mayBeReplayed(gossip: EndpointGossip, network: Id, node: NodeRecord, view: NodeView): boolean {
    const key = `${network} ${node.id}`;
    if (view.installed.length === 0) this.#freshness.set(key, "fresh");
    if (this.#freshness.has(key)) return this.#freshness.get(key) === "refreshing";
    const listed = new Map((view.gossiped ?? view.installed).map((one) => [one.id, one]));
    const isKept = ({ id, names, backend }: RemoteRecord) =>
      deepEqual([names, backend], [listed.get(id)?.names, listed.get(id)?.backend]);
    const isSpare = ({ names, backend }: RemoteRecord) => names.length === 0 && backend === undefined;
    if (view.installed.every((one) => isKept(one) || isSpare(one))) return false;
    this.#freshness.set(key, "refreshing");
    void gossip.refresh(network, node).then(() => {
      this.#freshness.set(key, "fresh");
      this.handleChange(network, node.id);
    });
    return true;
  }

  /** Collects the inputs of {@link desiredEndpoints}, passing each published endpoint through `convert`. */
  #viewOf(
    network: Id,
    node: Id,
    convert: (entry: RemoteRecord) => RemoteRecord,
  ): Omit<NodeView, "installed"> {
    const gossip = this.#init.gossip();
    const notice = this.#init.records.shutdownNotices.get(node);
    return {
      gossiped: gossip?.endpoints(network, node)?.map(convert),
      notice: notice && { reason: notice.Reason, endpoints: this.#fromNotice(network, node).map(convert) },
      hasFailed: gossip?.hasFailed(node) ?? false,
      host: this.#hosts.stateOf(node),
    };
  }

  /** Returns the nodes that may have endpoints on a network, including removed nodes. */
  #nodesOn(network: Id): readonly Id[] {
    const { records, gossip } = this.#init;
    const current = gossip()?.hasJoined(network) ? records.nodes.map(({ id }) => id) : [];
    return [...new Set([...this.#installedOn(network).keys(), ...current])];
  }

  #installedOn(network: Id): ReadonlyMap<Id, readonly RemoteRecord[]> {
    return groupBy(this.#init.controller.remotes(network), ({ node }) => node);
  }

  /** Returns the endpoints in a node's shutdown notice, in case this host missed them in gossip. */
  #fromNotice(network: Id, node: Id): readonly RemoteRecord[] {
    return (this.#init.records.shutdownNotices.get(node)?.Endpoints ?? [])
      .filter(({ Network }) => Network === network)
      .map((entry) =>
        this.#parsed.getOrInsertComputed(entry, () => readEntry(network, node, entry.Key, entry.Value)),
      )
      .filter((read) => typeof read !== "string");
  }

  /**
   * Validates a node's endpoints against the cluster records and each feature's `checkClaims` hook. Calls
   * `onRead` with the key of each address and record that it looks up, even if there is none.
   */
  #validate(
    network: ClusterNetwork,
    claims: Omit<EndpointClaims, "records" | "network">,
    onRead: (key: string) => void,
  ): readonly RemoteRecord[] {
    const { records: all, features } = this.#init;
    const holderOf = (address: IpAddress) => {
      onRead(holderKey(network.id, address));
      return all.addresses.holderOf(network.id, address);
    };
    const records: EndpointClaims["records"] = {
      shutdownNotices: all.shutdownNotices,
      get: (table, key) => {
        onRead(table.keyPrefix + encodeKey(key));
        return all.get(table, key);
      },
    };
    let endpoints = validEndpoints(
      claims.endpoints,
      { node: claims.node, network, fabric: all.fabric, holderOf },
      claims.reject,
    );
    for (const feature of features)
      endpoints = feature.checkClaims?.({ ...claims, records, network: network.id, endpoints }) ?? endpoints;
    return endpoints;
  }

  #withLocalId(entry: RemoteRecord): RemoteRecord {
    return this.#local.getOrInsertComputed(entry, () => ({
      ...entry,
      id: localIdOf(entry.network, entry.node, entry.id),
    }));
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
    this.applied = controller.updateRemotes(updates).catch(() => {}); // the controller is closed
    return this.applied;
  }
}

/** Derives a remote endpoint's local ID. Hashed so that the sender cannot force an ID collision. */
function localIdOf(network: Id, node: Id, key: string): Id {
  return createHash("sha256").update(`${network} ${node} ${key}`).digest("hex") as Id; // 64 hexadecimal digits
}
