import type { SocketAddress } from "../transport/index.ts";
import { encodeFailureReport, encodeIndirectPing, encodePing, type PingSource } from "../wire/index.ts";
import type { Exchanges } from "./exchanges.ts";
import { isGone, type MemberRecord } from "./member-record.ts";
import type { MemberStates } from "./member-states.ts";
import type { NodeContext } from "./node-context.ts";
import type { PacketSender } from "./packet-sender.ts";
import type { PendingPings } from "./pending-pings.ts";
import { nackSince, protocolMaxOf, tcpPingSince } from "./versions.ts";

/** Dependencies of {@link Prober}. */
export interface ProberParts {
  readonly context: NodeContext;
  readonly pendingPings: PendingPings;
  readonly packetSender: PacketSender;
  readonly memberStates: MemberStates;
  readonly exchanges: Exchanges;
  /** Name and address of this node, as its pings carry them. */
  readonly source: PingSource;
}

/** The probe of one member, from the first ping to the result. */
interface Probe {
  readonly target: MemberRecord;
  readonly seqNo: number;
  readonly deadline: number;
  isOver: boolean;
  hasTcpAnswer: boolean;
  expectedNacks: number;
  nacks: number;
}

/**
 * Probes one member after the other. If a member does not answer a ping, other members ping it too, and this node pings
 * it over TCP. This is the failure detector of SWIM as memberlist implements it (state.go, probeNode).
 */
export class Prober {
  readonly #parts: ProberParts;
  /** Position of the next member in the probe order. */
  #index = 0;
  #isProbing = false;
  #hasMissedTick = false;

  constructor(parts: ProberParts) {
    this.#parts = parts;
  }

  /** Probes the next member. If a probe still runs, one tick is remembered and follows it; further ticks are lost. */
  tick(): void {
    if (this.#isProbing) {
      this.#hasMissedTick = true;
      return;
    }
    const target = this.#nextTarget();
    if (target !== undefined) this.#probe(target);
  }

  /** Sends one ping by UDP, and tells whether its answer came within a probe's time. It has no effect on the member's state. */
  pingOnce(to: SocketAddress, node: string, done: (isAnswered: boolean) => void): void {
    const { context, pendingPings, packetSender, source } = this.#parts;
    const seqNo = pendingPings.nextSeqNo();
    pendingPings.add(seqNo, context.profile.probeInterval, {
      ack: () => done(true),
      expired: () => done(false),
    });
    packetSender.send(to, [encodePing({ seqNo, node, source })]);
  }

  /**
   * Returns the next living member in probe order. At the end of the order, old dead nodes are removed and the rest is
   * shuffled.
   */
  #nextTarget(): MemberRecord | undefined {
    const { table, self, timers, profile } = this.#parts.context;
    for (let checks = table.size; checks >= 0; checks--) {
      const member = table.at(this.#index);
      if (member === undefined) {
        const now = timers.monotonic();
        table.startRound(({ changedAt }) => now - changedAt > profile.gossipToTheDead);
        this.#index = 0;
        continue;
      }
      this.#index++;
      if (member.name !== self && !isGone(member)) return member;
    }
    return undefined;
  }

  #probe(target: MemberRecord): void {
    const { context, pendingPings } = this.#parts;
    const { timers, awareness, profile, counters } = context;
    counters.probes++;
    const interval = awareness.scale(profile.probeInterval);
    const sentAt = timers.monotonic();
    const seqNo = pendingPings.nextSeqNo();
    const probe: Probe = {
      target,
      seqNo,
      deadline: sentAt + interval,
      isOver: false,
      hasTcpAnswer: false,
      expectedNacks: 0,
      nacks: 0,
    };
    this.#isProbing = true;
    const cancelIndirect = timers.after(profile.probeTimeout, () => {
      if (!probe.isOver) this.#probeIndirectly(probe);
    });
    const callbacks = {
      ack: () => {
        cancelIndirect();
        this.#succeed(probe);
      },
      nack: () => {
        probe.nacks++;
      },
      resend: () => this.#ping(target, seqNo),
      expired: () => this.#expire(probe),
    };
    pendingPings.add(seqNo, interval, callbacks, profile.probeTimeout);
    this.#ping(target, seqNo);
  }

  /** A suspect gets the suspicion in the same packet as the ping, so that it can refute it at once. */
  #ping(target: MemberRecord, seqNo: number): void {
    const { packetSender, source, context } = this.#parts;
    const ping = encodePing({ seqNo, node: target.name, source });
    if (target.state === "alive") {
      packetSender.sendWithBroadcasts(target, ping, target);
      return;
    }
    const { incarnation, name: node } = target;
    const suspect = encodeFailureReport("suspect", { incarnation, node, from: context.self });
    packetSender.send(target, [ping, suspect], target);
  }

  /** Asks other members to ping the target, and pings it over TCP. */
  #probeIndirectly(probe: Probe): void {
    const { context, packetSender, source, exchanges } = this.#parts;
    const { table, profile, self, timers } = context;
    const { target, seqNo } = probe;
    const { addressBytes, port, name: node } = target;
    const isFit = ({ name, state }: MemberRecord) => name !== self && name !== node && state === "alive";
    for (const helper of table.pick(profile.indirectChecks, isFit)) {
      const nack = protocolMaxOf(helper.versions) >= nackSince;
      if (nack) probe.expectedNacks++;
      const request = encodeIndirectPing({ seqNo, target: addressBytes, port, node, nack, source });
      packetSender.sendWithBroadcasts(helper, request, helper);
    }
    if (!profile.tcpPings || protocolMaxOf(target.versions) < tcpPingSince) return;
    const timeout = probe.deadline - timers.monotonic();
    exchanges.ping(target, { seqNo, node, source }, timeout, () => {
      probe.hasTcpAnswer = true;
    });
  }

  /** Ends a probe to which no ack arrived. */
  #expire(probe: Probe): void {
    if (probe.isOver) return;
    const { context, memberStates } = this.#parts;
    const { target } = probe;
    if (probe.hasTcpAnswer) {
      context.peerLog.warn("reached by TCP but not by UDP: the network may be misconfigured", target.name);
      this.#succeed(probe);
      return;
    }
    context.counters.failedProbes++;
    // Missing nacks indicate that this node itself does not receive packets.
    context.awareness.apply(probe.expectedNacks > 0 ? probe.expectedNacks - probe.nacks : 1);
    memberStates.handleSuspect({ incarnation: target.incarnation, node: target.name, from: context.self });
    this.#end(probe);
  }

  #succeed(probe: Probe): void {
    this.#parts.context.awareness.apply(-1);
    this.#end(probe);
  }

  #end(probe: Probe): void {
    probe.isOver = true;
    this.#isProbing = false;
    if (!this.#hasMissedTick) return;
    this.#hasMissedTick = false;
    this.tick();
  }
}
