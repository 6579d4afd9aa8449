import { addressToBytes, type IpAddress } from "../../../core/index.ts";
import { timeLimit } from "../time-limit.ts";
import type { SocketAddress } from "../transport/index.ts";
import {
  type Alive,
  encodeAlive,
  encodeFailureReport,
  type FailureReport,
  type PushNode,
  wireLimits,
} from "../wire/index.ts";
import type { Refusal } from "./counters.ts";
import { hasAddress, isGone, type MemberRecord, readAddress, sameBytes, stateOf } from "./member-record.ts";
import type { NodeContext } from "./node-context.ts";
import { Suspicion, suspicionTimes } from "./suspicion.ts";
import { areBadVersions, areCompatible } from "./versions.ts";

/**
 * Largest accepted jump of an incarnation. An honest node raises its incarnation by one for each refutation. A forged
 * report with a huge incarnation would make all nodes ignore the real one for ever.
 */
const maxIncarnationJump = 1 << 24;
const maxIncarnation = 0xffffffff;
/** Port of peers with protocol version 1, which do not send their port. */
const portOfOldPeers = 7946;

/** An address, both parsed and as it is on the wire. */
interface ParsedAddress {
  readonly address: IpAddress;
  readonly bytes: Uint8Array;
}

/**
 * The state of each member, and the reports that change it: alive, suspect and dead, with their incarnations (SWIM;
 * memberlist: state.go, aliveNode, suspectNode and deadNode). Reports that change a state are passed on; all others are
 * dropped.
 */
export class MemberStates {
  readonly #context: NodeContext;
  readonly #suspicions = new Map<string, Suspicion>();
  readonly #ownAddress: ParsedAddress & SocketAddress;
  #incarnation = 0;
  #isLeaving = false;

  constructor(context: NodeContext, ownAddress: SocketAddress) {
    this.#context = context;
    this.#ownAddress = { ...ownAddress, bytes: addressToBytes(ownAddress.address) };
  }

  /** Grows with every refutation and every change of this node's meta. */
  get incarnation(): number {
    return this.#incarnation;
  }

  get isLeaving(): boolean {
    return this.#isLeaving;
  }

  /** Adds members of an earlier run. Returns whether this node is among them. If so, it keeps its incarnation. */
  restore(records: readonly MemberRecord[]): boolean {
    const { table, delegate, self } = this.#context;
    for (const record of records) {
      table.put(record);
      if (record.name === self) this.#incarnation = record.incarnation;
      else if (!isGone(record)) delegate.joined(record);
    }
    return table.get(self) !== undefined;
  }

  /** Announces this node and its current meta to all members. */
  announce(): void {
    this.#incarnation = Math.min(maxIncarnation, this.#incarnation + 1);
    const alive = this.#ownAlive();
    this.#setAlive(this.#context.table.get(alive.node), alive, this.#ownAddress);
  }

  /** Announces that this node leaves. `finished` runs when the broadcast was sent for the last time. */
  leave(finished: () => void): void {
    this.#isLeaving = true;
    const { self } = this.#context;
    this.handleDead({ incarnation: this.#incarnation, node: self, from: self }, finished);
  }

  /** Handles the report that `alive.node` is alive. `reporter` is only for the log. */
  handleAlive(alive: Alive, reporter: string): void {
    const { table, self, maxMembers } = this.#context;
    const { node, incarnation } = alive;
    if (this.#isLeaving && node === self) return; // a late report must not make this node join again
    const known = table.get(node);
    const hasMoved = known !== undefined && isAtOtherAddress(known, alive);
    if (node === "") this.#refuse("malformed", node, reporter);
    else if (areBadVersions(alive.versions)) this.#refuse("outOfRange", node, reporter);
    else if (known === undefined) {
      if (table.size >= maxMembers) this.#refuse("tooManyMembers", node, reporter);
      else this.#accept(known, alive, reporter);
    } else if (incarnation > known.incarnation + maxIncarnationJump)
      this.#refuse("outOfRange", node, reporter);
    else if (hasMoved && !isGone(known)) this.#refuse("conflict", node, reporter);
    else if (node === self) this.#handleOwnAlive(known, alive);
    else if (incarnation > known.incarnation) this.#accept(known, alive, reporter);
  }

  /** Handles the report that a member does not answer. */
  handleSuspect(report: FailureReport): void {
    const { incarnation, node, from } = report;
    const { table, self, counters } = this.#context;
    const known = table.get(node);
    if (known === undefined || incarnation < known.incarnation) return;
    if (this.#isOutOfRange(known, report)) return;
    const suspicion = this.#suspicions.get(node);
    if (suspicion !== undefined) {
      if (suspicion.confirm(from)) this.#broadcast(node, encodeFailureReport("suspect", report));
      return;
    }
    if (known.state !== "alive") return;
    if (node === self) {
      this.#refute(known, incarnation, from);
      return;
    }
    counters.suspicions++;
    this.#broadcast(node, encodeFailureReport("suspect", report));
    table.put({ ...known, incarnation, state: "suspect", changedAt: this.#now() });
    this.#startSuspicion(node, from);
  }

  /**
   * Handles the report that a member is dead, or has left when the report is its own. `finished` runs when the broadcast
   * was sent for the last time.
   */
  handleDead(report: FailureReport, finished?: () => void): void {
    const { incarnation, node, from } = report;
    const { table, self, delegate } = this.#context;
    const known = table.get(node);
    if (known === undefined || incarnation < known.incarnation) return;
    if (this.#isOutOfRange(known, report)) return;
    this.#endSuspicion(node);
    if (isGone(known)) return;
    if (node === self && !this.#isLeaving) {
      this.#refute(known, incarnation, from);
      return;
    }
    this.#broadcast(node, encodeFailureReport("dead", report), finished);
    const state = from === node ? "left" : "dead";
    const record: MemberRecord = { ...known, incarnation, state, changedAt: this.#now() };
    table.put(record);
    if (node !== self) delegate.gone(record);
  }

  /**
   * Merges the nodes of a push/pull. A member that the other side believes dead only becomes suspect here, so that it
   * has time to refute (memberlist: state.go, mergeState). Throws as {@link timeLimit} does.
   */
  merge(nodes: readonly PushNode[], reporter: string): void {
    const { self, timers } = this.#context;
    const checkTime = timeLimit(timers);
    for (const pushed of nodes) {
      checkTime();
      const state = stateOf(pushed.state);
      const { node, incarnation } = pushed;
      if (state === "alive") this.handleAlive(pushed, reporter);
      else if (state === "left") this.handleDead({ incarnation, node, from: node });
      else if (state !== undefined) this.handleSuspect({ incarnation, node, from: self });
      else this.#refuse("malformed", node, reporter);
    }
  }

  /** Stops the timers of all suspicions. */
  close(): void {
    for (const suspicion of this.#suspicions.values()) suspicion.cancel();
    this.#suspicions.clear();
  }

  /**
   * Makes another node alive, if its address is valid, its versions are compatible and no hook objects. `known` is the
   * node's current record.
   */
  #accept(known: MemberRecord | undefined, alive: Alive, reporter: string): void {
    const { hooks, versions } = this.#context;
    const parsed =
      known !== undefined && hasAddress(known, alive.address)
        ? { address: known.address, bytes: known.addressBytes }
        : readAddress(alive.address);
    if (parsed === undefined) this.#refuse("malformed", alive.node, reporter);
    else if (!areCompatible(versions, alive.versions)) this.#refuse("protocol", alive.node, reporter);
    else if (hooks.refuseAlive?.(memberOf(alive, parsed.address)) !== undefined)
      this.#refuse("rejected", alive.node, reporter);
    else this.#setAlive(known, alive, parsed);
  }

  #setAlive(known: MemberRecord | undefined, alive: Alive, { address, bytes }: ParsedAddress): void {
    const { table, delegate, self } = this.#context;
    this.#endSuspicion(alive.node);
    const port = portOf(alive);
    const isSameMeta = known !== undefined && sameBytes(known.meta, alive.meta);
    const record: MemberRecord = {
      name: alive.node,
      address,
      addressBytes: bytes,
      port,
      meta: isSameMeta ? known.meta : Uint8Array.from(alive.meta),
      versions: alive.versions,
      incarnation: alive.incarnation,
      state: "alive",
      changedAt: known?.state === "alive" ? known.changedAt : this.#now(),
    };
    this.#broadcast(alive.node, encodeAlive({ ...alive, address: bytes, port }));
    table.put(record);
    if (record.name === self) return;
    if (known === undefined || isGone(known)) delegate.joined(record);
    else if (!isSameMeta || isAtOtherAddress(known, alive)) delegate.updated(record);
  }

  /**
   * Handles a report that this node is alive. If its meta or versions are wrong, perhaps because they are from an
   * earlier run, this node corrects them with a higher incarnation.
   */
  #handleOwnAlive(known: MemberRecord, alive: Alive): void {
    if (alive.incarnation < known.incarnation) return;
    const isCorrect = sameBytes(alive.meta, known.meta) && sameBytes(alive.versions, known.versions);
    if (alive.incarnation > known.incarnation || !isCorrect)
      this.#refute(known, alive.incarnation, alive.node);
  }

  /** Refutes a report about this node. The new incarnation is higher than that of the report, so it wins everywhere. */
  #refute(known: MemberRecord, reported: number, reporter: string): void {
    const { awareness, counters, table, peerLog } = this.#context;
    counters.refutations++;
    awareness.apply(1);
    // Nothing beats the highest incarnation. The node starts again at 0, which the others accept once they have
    // forgotten it. If it stayed there, it could never refute again.
    this.#incarnation = (Math.max(this.#incarnation, reported) + 1) % (maxIncarnation + 1);
    peerLog.warn("refuting a false report about this node", reporter, { incarnation: this.#incarnation });
    const alive = this.#ownAlive();
    table.put({ ...known, incarnation: this.#incarnation, meta: alive.meta });
    this.#broadcast(alive.node, encodeAlive(alive));
  }

  #ownAlive(): Alive {
    const { self, delegate, versions, log } = this.#context;
    let meta = delegate.meta(wireLimits.meta);
    if (meta.length > wireLimits.meta) {
      log.warn("meta is too long and is not sent", { bytes: meta.length, limit: wireLimits.meta });
      meta = new Uint8Array(0);
    }
    return {
      incarnation: this.#incarnation,
      node: self,
      address: this.#ownAddress.bytes,
      port: this.#ownAddress.port,
      meta,
      versions,
    };
  }

  #startSuspicion(node: string, from: string): void {
    const { profile, table, timers, log, self } = this.#context;
    const times = suspicionTimes(profile, table.size);
    const expired = (confirmed: number) => {
      const known = table.get(node);
      if (known?.state !== "suspect") return;
      log.info("a suspect did not refute in time and counts as dead", { node, confirmed });
      this.handleDead({ incarnation: known.incarnation, node, from: self });
    };
    this.#suspicions.set(node, new Suspicion({ timers, times, from, expired }));
  }

  #endSuspicion(node: string): void {
    this.#suspicions.get(node)?.cancel();
    this.#suspicions.delete(node);
  }

  /** Queues a message about `node` for all members, in place of an older one. */
  #broadcast(node: string, message: Uint8Array, finished?: () => void): void {
    this.#context.queue.add(node, message, finished);
  }

  #isOutOfRange(known: MemberRecord, { incarnation, node, from }: FailureReport): boolean {
    if (incarnation <= known.incarnation + maxIncarnationJump) return false;
    this.#refuse("outOfRange", node, from);
    return true;
  }

  #refuse(why: Refusal, node: string, reporter: string): void {
    this.#context.peerLog.refuse("a report about a node", reporter, why, node);
  }

  #now(): number {
    return this.#context.timers.monotonic();
  }
}

function portOf({ port }: Alive): number {
  return port === 0 ? portOfOldPeers : port;
}

function isAtOtherAddress(known: MemberRecord, alive: Alive): boolean {
  return known.port !== portOf(alive) || !hasAddress(known, alive.address);
}

/** Returns the member that a report describes, for the hooks. */
function memberOf(alive: Alive, address: IpAddress) {
  const { node: name, meta } = alive;
  return { name, address, port: portOf(alive), meta: Uint8Array.from(meta), state: "alive" } as const;
}
