import type { Id, IpAddress } from "../../core/index.ts";
import type { GossipEnv } from "./environment.ts";
import type { Request, Scope } from "./messages.ts";
import type { Messenger } from "./messenger.ts";
import { shuffled } from "./random.ts";
import type { Replica } from "./replica.ts";

/** Each round of a broadcast goes to this many random peers. */
const fanout = 5;
const roundIntervalMs = 100;

export interface Peer {
  readonly id: Id;
  readonly address: IpAddress;
}

/** A node as recorded by the managers. */
export interface Member extends Peer {
  readonly verifyingKey?: string | undefined;
}

/** `absent` means that the node's presence hasn't arrived yet, or that the node has left. */
export type Health = "alive" | "suspect" | "failed" | "absent";

export interface PeersInit extends GossipEnv {
  readonly node: Id;
  readonly replica: Replica;
  readonly messenger: Messenger;
}

/** Tracks the health of the other nodes, and selects the ones to gossip with. */
export class Peers {
  readonly #init: PeersInit;
  /** A verdict applies to one incarnation, so any newer presence from the node refutes it. */
  readonly #verdicts = new Map<Id, { readonly incarnation: number; readonly health: Health }>();

  constructor(init: PeersInit) {
    this.#init = init;
  }

  healthOf(node: Id): Health {
    const incarnation = this.#init.replica.incarnationOf(node);
    if (incarnation === undefined) return "absent";
    const verdict = this.#verdicts.get(node);
    return verdict?.incarnation === incarnation ? verdict.health : "alive";
  }

  mark(node: Id, incarnation: number, health: "suspect" | "failed"): void {
    this.#verdicts.set(node, { incarnation, health });
  }

  forget(node: Id): void {
    this.#verdicts.delete(node);
  }

  /** Returns up to `count` random participants of a scope, preferring those that are alive. */
  pick(scope: Scope, count: number): readonly Peer[] {
    const { node, replica, random } = this.#init;
    const picked: Id[] = [];
    const suspects: Id[] = [];
    for (const id of shuffled(random, replica.participants(scope))) {
      if (id === node) continue;
      const health = this.healthOf(id);
      if (health === "alive") picked.push(id);
      if (health === "suspect") suspects.push(id);
      if (picked.length === count) break;
    }
    return [...picked, ...suspects].slice(0, count).flatMap((id) => {
      const address = replica.addressOf(id);
      return address === undefined ? [] : [{ id, address }];
    });
  }

  /**
   * Sends a message to a few participants of a scope, and repeats that while `isCurrent` returns true. Every
   * node that learns something new does the same, so a logarithmic number of rounds reaches all of them.
   */
  broadcast(scope: Scope, request: Request, isCurrent: () => boolean): void {
    const { replica, messenger, timers } = this.#init;
    const send = (repeats: number) => {
      if (!isCurrent()) return;
      for (const { address } of this.pick(scope, fanout)) messenger.notify(address, request);
      if (repeats > 0) timers.after(roundIntervalMs, () => send(repeats - 1));
    };
    send(Math.max(1, Math.ceil(Math.log10(replica.participants(scope).length))));
  }
}
