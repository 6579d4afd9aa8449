import { unprintable } from "../../../core/index.ts";
import { highestHonestTime } from "./bounded-clock.ts";
import type { DbState } from "./db-state.ts";
import type { NetworkEvent, PushPull } from "./messages.ts";
import { maxQueuedFromSync } from "./options.ts";
import type { TableEvents } from "./table-events.ts";
import { encodeMessage } from "./wire/codec.ts";

/** Tracks the members of each network, and announces the networks of this node. */
export class NetworkEvents {
  readonly #state: DbState;
  readonly #tableEvents: TableEvents;
  readonly #memberJoined: (network: string) => void;

  /** @param memberJoined called with the id of a network of this node when another node joins that network. */
  constructor(state: DbState, tableEvents: TableEvents, memberJoined: (network: string) => void) {
    this.#state = state;
    this.#tableEvents = tableEvents;
    this.#memberJoined = memberJoined;
  }

  /** Announces to the cluster that this node joined or left a network. */
  announce(network: string, change: NetworkEvent["change"]): void {
    const { nodes, networkClock, options, self, networks } = this.#state;
    const event = { kind: "network", change, time: networkClock.increment(), node: self, network } as const;
    const record = nodes.get(self);
    // A leave of a network that this node never was on is not recorded: other nodes could invent any number of such
    // networks.
    if (record !== undefined && (change === "join" || record.attachments.has(network)))
      nodes.attach(record, event, this.#state.now() + options.leftNetworkTime, Number.POSITIVE_INFINITY);
    const local = networks.get(network);
    if (local !== undefined) local.announcedAt = this.#state.now();
    this.#broadcast(event);
  }

  /**
   * Announces the networks of this node again, with newer times, for nodes that hold outdated information. Leaves out those
   * that were announced within the last `gap` ms.
   */
  announceAll(gap = 0): void {
    const now = this.#state.now();
    for (const { id, announcedAt } of this.#state.networks.values())
      if (now - announcedAt >= gap) this.announce(id, "join");
  }

  /**
   * Applies an event, and passes it on if it is new. `fromSync` is true for events from a bulk sync or a
   * push/pull.
   */
  handle(event: NetworkEvent, fromSync: boolean): void {
    const { counters, networkClock, self, clusterQueue } = this.#state;
    if (event.node === self) this.#handleOwn(event);
    else if (!networkClock.accepts(event.time))
      counters.refuse("time-out-of-range", { node: event.node, time: event.time });
    else if (this.#apply(event) && !(fromSync && clusterQueue.size > maxQueuedFromSync))
      this.#broadcast(event);
  }

  /**
   * Applies a push/pull message. The message lists all networks that its sender is on. A known network of the
   * sender that is missing dates from before the sender's restart, so the sender is removed from it.
   */
  handlePushPull({ node, time, attachments }: PushPull): void {
    const named = new Set<string>();
    for (const { leaving, ...rest } of attachments) {
      this.handle({ kind: "network", change: leaving ? "leave" : "join", ...rest }, true);
      if (rest.node === node) named.add(rest.network);
    }
    const record = this.#state.nodes.get(node);
    if (record === undefined || node === this.#state.self) return;
    for (const [network, attachment] of record.attachments)
      if (attachment.forgetAt === undefined && attachment.time <= time && !named.has(network)) {
        this.#state.nodes.detach(record, network, this.#state.now() + this.#state.options.leftNetworkTime);
        this.#tableEvents.dropEntriesOf(network, node);
      }
  }

  /** Records an event about another node. Returns whether the event was new. */
  #apply(event: NetworkEvent): boolean {
    const { nodes, counters, options, networks } = this.#state;
    const { node, network } = event;
    const record = nodes.get(node);
    if (record === undefined || record.state === "left") counters.refuse("unknown-node", { node });
    else if (network.length > options.maxNameLength) counters.refuse("too-long", { node });
    else if (unprintable.test(network)) counters.refuse("invalid-name", { node });
    else {
      const forgetAt = this.#state.now() + options.leftNetworkTime;
      const foreign = networks.has(network) ? Number.POSITIVE_INFINITY : options.maxForeignNetworks;
      const outcome = nodes.attach(record, event, forgetAt, Math.min(options.maxNetworks, foreign));
      if (outcome === "full") counters.refuse("networks-full", { node });
      else if (outcome === "stale") counters.stale++;
      else counters.applied++;
      if (outcome === "stale") this.#repeatForged(event);
      else if (outcome !== "full") this.#state.networkClock.witness(event.time);
      if (outcome === "left") this.#tableEvents.dropEntriesOf(network, node);
      if (outcome === "attached" && networks.has(network)) this.#memberJoined(network);
      return outcome !== "full" && outcome !== "stale";
    }
    return false;
  }

  /**
   * Handles an event about this node. If the event is newer than this node's own announcement and wrong, this node
   * announces its actual state again.
   */
  #handleOwn({ network, change, time }: NetworkEvent): void {
    const { nodes, self, networks, options } = this.#state;
    const record = nodes.get(self);
    const known = record?.attachments.get(network);
    const isOn = networks.has(network);
    if (known !== undefined && known.time > time) return;
    if (network.length > options.maxNameLength) return;
    const isReached = this.#state.networkClock.witness(time);
    if (isOn === (change === "join")) {
      if (isOn && isReached) record?.attachments.set(network, { time, forgetAt: undefined });
      return;
    }
    if (!this.#state.mayRefute({ network })) return;
    const actual = isOn ? "join" : "leave";
    this.announce(network, actual);
    if (isReached || !Number.isSafeInteger(time + 1)) return;
    // Only this copy wins where the claim was accepted. It is not stored, because other nodes may refuse its time.
    const echo = encodeMessage({ kind: "network", change: actual, time: time + 1, node: self, network });
    this.#state.broadcast(`${self}\0${network}\0echo`, echo);
  }

  /** Gossips the known state again if a forged time may have made it win over `stale`, so that its node outbids it. */
  #repeatForged(stale: NetworkEvent): void {
    const known = this.#state.nodes.get(stale.node)?.attachments.get(stale.network);
    if (known === undefined || known.time <= highestHonestTime) return;
    const change = known.forgetAt === undefined ? "join" : "leave";
    if (change !== stale.change) this.#broadcast({ ...stale, change, time: known.time });
  }

  #broadcast(event: NetworkEvent): void {
    this.#state.broadcast(`${event.node}\0${event.network}`, encodeMessage(event));
  }
}
