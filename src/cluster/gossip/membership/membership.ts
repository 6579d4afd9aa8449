import { addressToBytes, WeftError } from "../../../core/index.ts";
import type { Cluster, Member } from "../cluster.ts";
import { type SocketAddress, socketAddressText, type Transport } from "../transport/index.ts";
import type { GossipCounters } from "./counters.ts";
import { Exchanges } from "./exchanges.ts";
import { isGone, type MemberRecord } from "./member-record.ts";
import { MemberStates } from "./member-states.ts";
import type { MembershipInit } from "./membership-init.ts";
import { createContext, type NodeContext } from "./node-context.ts";
import { PacketReceiver } from "./packet-receiver.ts";
import { PacketSender } from "./packet-sender.ts";
import { PendingPings } from "./pending-pings.ts";
import { Prober } from "./prober.ts";
import { type GossipProfile, pushPullInterval } from "./profile.ts";
import { Reconnector } from "./reconnector.ts";

/**
 * A node of a gossip cluster, compatible with HashiCorp's memberlist. It knows which members are alive, have failed or
 * have left, and spreads the messages of its delegate to all of them.
 */
export class Membership implements Cluster {
  readonly self: string;
  readonly #context: NodeContext;
  readonly #transport: Transport;
  readonly #memberStates: MemberStates;
  readonly #packetSender: PacketSender;
  readonly #exchanges: Exchanges;
  readonly #prober: Prober;
  readonly #reconnector: Reconnector;
  readonly #packetReceiver: PacketReceiver;
  /** Callbacks that end all pending operations when the node is closed. */
  readonly #pendingOperations = new Set<() => void>();
  #state: "new" | "running" | "closed" = "new";

  /** Creates a node that does nothing until {@link Membership.start}. Throws INVALID_NAME. */
  constructor(init: MembershipInit) {
    const { name, transport } = init;
    const context = createContext(init, {
      joined: (member) => this.#reconnector.joined(member),
      gone: (member) => this.#reconnector.gone(member),
    });
    const pendingPings = new PendingPings(context.timers);
    const source = {
      address: addressToBytes(transport.socketAddress.address),
      port: transport.socketAddress.port,
      node: name,
    };
    this.self = name;
    this.#context = context;
    this.#transport = transport;
    this.#memberStates = new MemberStates(context, transport.socketAddress);
    this.#packetSender = new PacketSender(context, transport);
    const parts = {
      context,
      transport,
      pendingPings,
      source,
      memberStates: this.#memberStates,
      packetSender: this.#packetSender,
    };
    this.#exchanges = new Exchanges(parts);
    this.#prober = new Prober({ ...parts, exchanges: this.#exchanges });
    this.#reconnector = new Reconnector(context, this.#exchanges, this.#memberStates);
    this.#packetReceiver = new PacketReceiver({ ...parts, reconnector: this.#reconnector });
  }

  /**
   * Opens the transport, announces this node, and starts to probe and to gossip. `known` holds members of an earlier
   * run that are probably still alive. If this node is among them, it keeps its incarnation and does not announce
   * itself. Throws GOSSIP_ALREADY_STARTED when the node was started before.
   */
  start(known: readonly MemberRecord[] = []): void {
    if (this.#state !== "new")
      throw new WeftError(
        "GOSSIP_ALREADY_STARTED",
        `gossip node ${this.self} was started before: create a new one`,
      );
    this.#state = "running";
    const { timers, random, profile, table } = this.#context;
    if (!this.#memberStates.restore(known)) this.#memberStates.announce();
    this.#transport.start({
      packet: (packet, from) => this.#packetReceiver.receive(packet, from),
      stream: (stream) => this.#exchanges.serve(stream),
    });
    const every = (interval: () => number, task: () => void) => {
      if (interval() > 0) timers.every(random, interval, task);
    };
    every(
      () => profile.probeInterval,
      () => this.#prober.tick(),
    );
    every(
      () => profile.gossipInterval,
      () => this.#gossip(),
    );
    every(
      () => pushPullInterval(profile.pushPullInterval, table.size),
      () => this.#pushPull(),
    );
    every(
      () => profile.reconnectInterval,
      () => this.#reconnector.tick(),
    );
  }

  get counters(): Readonly<GossipCounters> {
    return this.#context.counters;
  }

  get profile(): GossipProfile {
    return this.#context.profile;
  }

  /** Health of this node; 0 is best. The higher it is, the more time this node gives others to answer. */
  get healthScore(): number {
    return this.#context.awareness.score;
  }

  /** Grows with every refutation and every change of this node's meta. */
  get incarnation(): number {
    return this.#memberStates.incarnation;
  }

  /** Number of queued broadcasts. */
  get queueLength(): number {
    return this.#context.queue.size;
  }

  /** Length of the longest user message that the delegate can broadcast, in bytes. */
  get maxBroadcast(): number {
    return this.#packetSender.maxBroadcast;
  }

  /** Address and port at which other nodes reach this node. */
  get socketAddress(): SocketAddress {
    return this.#transport.socketAddress;
  }

  members(): readonly MemberRecord[] {
    return this.#context.table.living();
  }

  /** Returns all known nodes, including those that died or left recently. */
  allNodes(): readonly MemberRecord[] {
    return [...this.#context.table.all()];
  }

  /** Members that died or left, and whose addresses this node still tries; see the profile's `reconnectTimeout`. */
  gone(): readonly Member[] {
    return this.#reconnector.members;
  }

  member(name: string): MemberRecord | undefined {
    return this.#context.table.get(name);
  }

  sendPacket(to: Member, message: Uint8Array): void {
    this.#checkRunning();
    this.#packetSender.sendUserMessage(to, message, this.member(to.name));
  }

  /** Resolves with whether a node answers one ping by UDP. Stays pending if this node is closed meanwhile. */
  ping(to: SocketAddress, node: string): Promise<boolean> {
    return new Promise((resolve) =>
      this.#state === "running" ? this.#prober.pingOnce(to, node, resolve) : resolve(false),
    );
  }

  /** Resolves when the member has closed the stream. Rejects with GOSSIP_UNREACHABLE. */
  sendReliable(to: Member, message: Uint8Array): Promise<void> {
    return this.#exchange((done) => this.#exchanges.sendUserMessage(to, message, done));
  }

  /**
   * Joins a cluster through the nodes at `addresses`, which it contacts in parallel. Resolves with the number of nodes
   * that answered. Rejects when none did: with GOSSIP_UNREACHABLE, or with GOSSIP_PROTOCOL when the protocol versions
   * are incompatible.
   */
  async join(addresses: readonly SocketAddress[]): Promise<number> {
    const exchanges = addresses.map((address) =>
      this.#exchange((done) => this.#exchanges.pushPull(address, true, done)),
    );
    const outcomes = await Promise.allSettled(exchanges);
    const failures = outcomes.flatMap(
      (outcome) => (outcome.status === "rejected" ? [outcome.reason as WeftError] : []), // #exchange rejects with nothing else
    );
    const [first] = failures;
    if (first === undefined || failures.length < outcomes.length) return outcomes.length - failures.length;
    throw new WeftError(
      first.code,
      `cannot join ${addresses.map(socketAddressText).join(", ")}: ${first.message}`,
      {
        cause: failures.length === 1 ? first : new AggregateError(failures),
      },
    );
  }

  /**
   * Announces that this node leaves the cluster. Resolves with true when the announcement was sent often enough to
   * reach nearly all members, or with false after `timeout` ms. The node keeps answering until it is closed, so that
   * members that missed the announcement still learn of it.
   */
  async leave(timeout: number): Promise<boolean> {
    this.#checkRunning();
    return new Promise((resolve) => {
      const finish = (isAnnounced: boolean) => {
        cancelTimeout();
        this.#pendingOperations.delete(abort);
        resolve(isAnnounced);
      };
      const abort = () => finish(false);
      const cancelTimeout = this.#context.timers.after(timeout, abort);
      this.#pendingOperations.add(abort);
      this.#memberStates.leave(() => finish(true));
      const others = this.members().filter(({ name }) => name !== this.self);
      if (others.length === 0) finish(true);
    });
  }

  /** Asks the delegate for its meta again and announces it to all members. */
  updateMeta(): void {
    this.#checkRunning();
    if (!this.#memberStates.isLeaving) this.#memberStates.announce();
  }

  /** Stops the node without an announcement. Other members regard it as failed, unless it left before. */
  async close(): Promise<void> {
    if (this.#state === "closed") return;
    this.#state = "closed";
    for (const abort of [...this.#pendingOperations]) abort();
    this.#memberStates.close();
    this.#context.queue.clear();
    this.#context.timers.close();
    await this.#transport.close();
  }

  /** Runs an exchange over TCP. Rejects with its failure, or with GOSSIP_CLOSED when the node is closed meanwhile. */
  async #exchange(start: (done: (failure?: WeftError) => void) => void): Promise<void> {
    this.#checkRunning();
    return new Promise((resolve, reject) => {
      const abort = () => reject(this.#notRunning());
      this.#pendingOperations.add(abort);
      start((failure) => {
        this.#pendingOperations.delete(abort);
        if (failure === undefined) resolve();
        else reject(failure);
      });
    });
  }

  /** Sends queued broadcasts to some members. Takes them before it chooses members, because usually there are none. */
  #gossip(): void {
    const { table, profile, timers } = this.#context;
    let broadcasts = table.size > 1 ? this.#packetSender.takeBroadcasts() : [];
    if (broadcasts.length === 0) return;
    const now = timers.monotonic();
    const isFit = (member: MemberRecord) =>
      member.name !== this.self &&
      (!isGone(member) || (member.state === "dead" && now - member.changedAt <= profile.gossipToTheDead));
    for (const member of table.pick(profile.gossipNodes, isFit)) {
      if (broadcasts.length === 0) broadcasts = this.#packetSender.takeBroadcasts();
      if (broadcasts.length === 0) return;
      this.#packetSender.send(member, broadcasts, member);
      broadcasts = [];
    }
  }

  #pushPull(): void {
    const { table, peerLog } = this.#context;
    const [peer] = table.pick(1, ({ name, state }) => name !== this.self && state === "alive");
    if (peer === undefined) return;
    this.#exchanges.pushPull(peer, false, (failure) => {
      if (failure !== undefined) peerLog.warn("push/pull failed", peer.name, { error: failure.message });
    });
  }

  #checkRunning(): void {
    if (this.#state !== "running") throw this.#notRunning();
  }

  #notRunning(): WeftError {
    const reason = this.#state === "new" ? "was not started" : "was closed";
    return new WeftError("GOSSIP_CLOSED", `gossip node ${this.self} ${reason}`);
  }
}
