import type { AttachmentRecord, NetworkEvent } from "./messages.ts";

/**
 * State of a node.
 *
 * - active: the entries of the node are visible.
 * - failed: the membership layer lost the node, or another node appeared at its address. Its entries are hidden
 *   until it returns.
 * - left: the node announced its departure. Its entries are deleted.
 */
export type NodeState = "active" | "failed" | "left";

/** States that a node is on a network, or that it left the network. */
export interface NodeAttachment {
  /** Lamport time of the event that caused this state, by the network clock. */
  readonly time: number;
  /**
   * When the database may forget that the node left, in ms of the monotonic clock. Undefined while the node is on
   * the network.
   */
  readonly forgetAt: number | undefined;
}

/** What the database knows about one node of the cluster. */
export interface NodeRecord {
  readonly name: string;
  state: NodeState;
  /** Last known address and port, see {@link Nodes.move}. */
  socketAddress: string;
  /** Lamport time of the latest node event, by the network clock. */
  time: number;
  /** When `state` last changed, in ms of the monotonic clock. */
  since: number;
  /** Set once the entries of a node that failed long ago have been dropped. */
  isEmptied: boolean;
  /** Name of the node that took over this node's address. Set while this node counts as failed for that reason. */
  replacedBy: string | undefined;
  /** By network id. Includes networks that the node left. */
  readonly attachments: Map<string, NodeAttachment>;
  /** The networks in `attachments` that the node left, the oldest first. */
  readonly leftNetworks: Set<string>;
}

/**
 * Result of {@link Nodes.attach}. `renewed`: only the time changed. `stale`: the event was not newer than the known
 * state. `full`: the node has too many networks.
 */
export type AttachOutcome = "attached" | "left" | "renewed" | "stale" | "full";

/** The nodes of the cluster, their states and their networks. Includes nodes that failed or left. */
export class Nodes {
  readonly #records = new Map<string, NodeRecord>();
  /** Nodes on each network, whatever their state, by network id. */
  readonly #onNetwork = new NodeIndex();
  readonly #byAddress = new NodeIndex();

  get(name: string): NodeRecord | undefined {
    return this.#records.get(name);
  }

  all(): Iterable<NodeRecord> {
    return this.#records.values();
  }

  /** Adds a node whose address is not known yet. */
  add(name: string, now: number): NodeRecord {
    const record: NodeRecord = {
      name,
      state: "active",
      socketAddress: "",
      time: 0,
      since: now,
      isEmptied: false,
      replacedBy: undefined,
      attachments: new Map(),
      leftNetworks: new Set(),
    };
    this.#records.set(name, record);
    return record;
  }

  forget(record: NodeRecord): void {
    this.detachAll(record);
    this.#byAddress.remove(record.socketAddress, record);
    this.#records.delete(record.name);
  }

  /** Records where a node was seen. Returns the other nodes that were last seen at the same address and port. */
  move(record: NodeRecord, socketAddress: string): readonly NodeRecord[] {
    this.#byAddress.remove(record.socketAddress, record);
    const others = this.#byAddress.get(socketAddress);
    record.socketAddress = socketAddress;
    this.#byAddress.add(socketAddress, record);
    return others;
  }

  /** Whether a node is on a network. The node may have failed. */
  isOn(name: string, network: string): boolean {
    const attachment = this.#records.get(name)?.attachments.get(network);
    return attachment !== undefined && attachment.forgetAt === undefined;
  }

  activeOn(network: string): NodeRecord[] {
    return this.#onNetwork.get(network).filter((record) => record.state === "active");
  }

  /**
   * Applies an event about a node and a network. A leave is recorded even if the node was not known to be on the
   * network, so that an older join that arrives later has no effect.
   */
  attach(
    record: NodeRecord,
    event: Pick<NetworkEvent, "network" | "change" | "time">,
    forgetAt: number,
    limit: number,
  ): AttachOutcome {
    const { network, change, time } = event;
    const known = record.attachments.get(network);
    if (known !== undefined && known.time >= time) return "stale";
    const isFull = known === undefined && record.attachments.size >= limit;
    if (isFull && !(change === "join" && forgetOldestLeave(record))) return "full";
    const was = known !== undefined && known.forgetAt === undefined;
    const is = change === "join";
    record.attachments.set(network, { time, forgetAt: is ? undefined : forgetAt });
    if (is) record.leftNetworks.delete(network);
    else record.leftNetworks.add(network);
    if (was === is) return "renewed";
    if (is) this.#onNetwork.add(network, record);
    else this.#onNetwork.remove(network, record);
    return is ? "attached" : "left";
  }

  /** Removes a node from a network without an event from the node. */
  detach(record: NodeRecord, network: string, forgetAt: number): void {
    const known = record.attachments.get(network);
    if (known === undefined) return;
    record.attachments.set(network, { time: known.time, forgetAt });
    record.leftNetworks.add(network);
    this.#onNetwork.remove(network, record);
  }

  /** Forgets all attachments of a node. Returns the networks that the node was on. */
  detachAll(record: NodeRecord): string[] {
    const networks = [...record.attachments.keys()].filter((network) => this.isOn(record.name, network));
    for (const network of networks) this.#onNetwork.remove(network, record);
    record.attachments.clear();
    record.leftNetworks.clear();
    return networks;
  }

  /** Forgets expired records of networks that the node left. */
  reapAttachments(record: NodeRecord, now: number): void {
    for (const [network, { forgetAt }] of record.attachments)
      if (forgetAt !== undefined && forgetAt <= now) forgetLeave(record, network);
  }

  /**
   * Yields the attachments of all nodes, including networks that a node left. Nodes that left the cluster have
   * none.
   */
  *attachments(): Generator<AttachmentRecord> {
    for (const record of this.#records.values())
      for (const [network, attachment] of record.attachments) yield recordOf(record, network, attachment);
  }

  /** Returns the same records as `attachments`, for some networks only. */
  attachmentsOf(networks: readonly string[]): AttachmentRecord[] {
    const found: AttachmentRecord[] = [];
    for (const record of this.#records.values())
      for (const network of networks) {
        const attachment = record.attachments.get(network);
        if (attachment !== undefined) found.push(recordOf(record, network, attachment));
      }
    return found;
  }
}

/** Finds nodes by something that several of them may have in common. */
class NodeIndex {
  readonly #records = new Map<string, Set<NodeRecord>>();

  get(key: string): NodeRecord[] {
    return [...(this.#records.get(key) ?? [])];
  }

  add(key: string, record: NodeRecord): void {
    const records = this.#records.get(key);
    if (records === undefined) this.#records.set(key, new Set([record]));
    else records.add(record);
  }

  remove(key: string, record: NodeRecord): void {
    const records = this.#records.get(key);
    records?.delete(record);
    if (records?.size === 0) this.#records.delete(key);
  }
}

/** Makes room for a join, so that forged leaves cannot keep a node off a network. Returns whether there was a leave. */
function forgetOldestLeave(record: NodeRecord): boolean {
  const [oldest] = record.leftNetworks;
  if (oldest !== undefined) forgetLeave(record, oldest);
  return oldest !== undefined;
}

function forgetLeave(record: NodeRecord, network: string): void {
  record.attachments.delete(network);
  record.leftNetworks.delete(network);
}

function recordOf(record: NodeRecord, network: string, attachment: NodeAttachment): AttachmentRecord {
  const { time, forgetAt } = attachment;
  return { network, time, node: record.name, leaving: forgetAt !== undefined };
}
