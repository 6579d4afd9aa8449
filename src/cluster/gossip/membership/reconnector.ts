import type { Member } from "../cluster.ts";
import { randomFraction, sample } from "../random.ts";
import { RateLimit } from "../rate-limit.ts";
import { type SocketAddress, socketAddressText } from "../transport/index.ts";
import type { Exchanges } from "./exchanges.ts";
import type { MemberStates } from "./member-states.ts";
import type { NodeContext } from "./node-context.ts";

/** Limit of remembered members. The oldest one is forgotten first. */
const maxGone = 4096;
/** Limit of exchanges per second with unknown nodes that ping this node. */
const outsidersPerSecond = 1;

/**
 * Reunites the parts of a cluster that lost each other. No node probes members that died or left, so the parts of a
 * partitioned cluster would never find each other again, nor would a host that restarted and knows nobody. This node
 * therefore contacts the addresses of such members. Whoever answers there, under whatever name, joins again.
 */
export class Reconnector {
  readonly #context: NodeContext;
  readonly #exchanges: Exchanges;
  readonly #memberStates: MemberStates;
  readonly #gone = new Map<string, { readonly member: Member; readonly since: number }>();
  readonly #outsiders: RateLimit;

  constructor(context: NodeContext, exchanges: Exchanges, memberStates: MemberStates) {
    this.#context = context;
    this.#exchanges = exchanges;
    this.#memberStates = memberStates;
    this.#outsiders = new RateLimit(context.timers, outsidersPerSecond);
  }

  /** Members that died or left, and whose addresses this node still tries. */
  get members(): readonly Member[] {
    return [...this.#gone.values()].map(({ member }) => member);
  }

  gone(member: Member): void {
    this.#gone.delete(member.name);
    this.#gone.set(member.name, { member, since: this.#context.timers.monotonic() });
    const [oldest] = this.#gone.keys();
    if (this.#gone.size > maxGone && oldest !== undefined) this.#gone.delete(oldest);
  }

  joined(member: Member): void {
    this.#gone.delete(member.name);
  }

  /**
   * Tries the address of a random member that is gone. The probability is the number of gone members divided by the
   * number of living ones, because the living ones all do the same (serf: serf/serf.go, reconnect).
   */
  tick(): void {
    if (this.#gone.size === 0 || this.#memberStates.isLeaving) return;
    const { timers, profile, random, table } = this.#context;
    const living = table.living();
    const inUse = new Set(living.map(socketAddressText));
    const now = timers.monotonic();
    for (const [name, { member, since }] of this.#gone)
      if (now - since > profile.reconnectTimeout || inUse.has(socketAddressText(member)))
        this.#gone.delete(name);
    if (randomFraction(random) >= this.#gone.size / Math.max(1, living.length)) return;
    const [chosen] = sample(random, this.#gone.values(), 1);
    if (chosen !== undefined) this.#connect(chosen.member, true);
  }

  /**
   * Handles a ping of a node that this node does not know, or believes gone. The pinging node is in a cluster that this
   * node should be in too: perhaps this node was restarted.
   */
  outsiderPinged(outsider: SocketAddress): void {
    if (!this.#memberStates.isLeaving && this.#outsiders.take()) this.#connect(outsider, true);
  }

  /**
   * In the first exchange, each side learns that the other believes it dead, and refutes that. The refutation spreads
   * only among the living members of its own side. A second exchange carries it to the other side.
   */
  #connect(to: SocketAddress, mayRepeat: boolean): void {
    const { counters, log, table } = this.#context;
    const before = this.#memberStates.incarnation;
    this.#exchanges.pushPull(to, true, (failure) => {
      if (failure !== undefined) return;
      const address = socketAddressText(to);
      const found = table.living().find((member) => socketAddressText(member) === address);
      if (found !== undefined && before === this.#memberStates.incarnation) {
        counters.reconnects++;
        log.info("found a lost or unknown node", { node: found.name, address });
      } else if (mayRepeat) this.#connect(to, false);
    });
  }
}
