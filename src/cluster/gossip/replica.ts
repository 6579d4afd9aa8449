import { type Id, type IpAddress, parseAddress, unlessError } from "../../core/index.ts";
import type { Scope } from "./messages.ts";
import { type Entries, entryOf, hashOfSet, type SignedState } from "./signed-state.ts";

/** Digests only detect accidental differences, so 66 bits are enough. */
const digestLength = 11;

/**
 * Builds a node's presence, which is its state in the cluster scope: its address, and one key per network that
 * it has joined. A node that leaves the cluster publishes an empty presence.
 */
export function presenceOf(address: IpAddress, networks: Iterable<Id>): Entries {
  const entries = new Map([["address", entryOf("address", address)]]);
  for (const network of networks) entries.set(network, entryOf(network, ""));
  return entries;
}

/** The latest verified state of every node, including this one, in each scope that this node has joined. */
export class Replica {
  readonly #scopes = new Map<Scope, Map<Id, SignedState>>([["cluster", new Map()]]);
  /** Caches, because both values take linear time to compute. */
  readonly #participants = new Map<Scope, readonly Id[]>();
  readonly #digests = new Map<Scope, string>();

  /** The joined scopes, starting with the cluster scope. */
  get scopes(): readonly Scope[] {
    return [...this.#scopes.keys()];
  }

  has(scope: Scope): boolean {
    return this.#scopes.has(scope);
  }

  join(network: Id): void {
    this.#scopes.set(network, new Map());
  }

  leave(network: Id): void {
    this.#scopes.delete(network);
    this.#digests.delete(network);
  }

  get(scope: Scope, node: Id): SignedState | undefined {
    return this.#scopes.get(scope)?.get(node);
  }

  put(state: SignedState): void {
    const { scope, node } = state.head;
    this.#scopes.get(scope)?.set(node, state);
    this.#invalidate(scope);
  }

  delete(scope: Scope, node: Id): void {
    this.#scopes.get(scope)?.delete(node);
    this.#invalidate(scope);
  }

  /** Returns the address in a node's presence, or undefined if there is no valid one. */
  addressOf(node: Id): IpAddress | undefined {
    const entry = this.get("cluster", node)?.entries.get("address");
    return entry && unlessError("INVALID_ADDRESS", () => parseAddress(entry.value));
  }

  /** Returns the version of a node's presence, or undefined if the node is unknown or has left. */
  incarnationOf(node: Id): number | undefined {
    const presence = this.get("cluster", node);
    return presence?.entries.has("address") ? presence.head.version : undefined;
  }

  /** Whether a node's presence places it in a scope. */
  participates(scope: Scope, node: Id): boolean {
    const presence = this.get("cluster", node);
    return presence !== undefined && (scope === "cluster" || presence.entries.has(scope));
  }

  participants(scope: Scope): readonly Id[] {
    const nodes =
      this.#participants.get(scope) ??
      [...(this.#scopes.get("cluster")?.keys() ?? [])].filter((node) => this.participates(scope, node));
    if (this.has(scope)) this.#participants.set(scope, nodes);
    return nodes;
  }

  sharedWith(node: Id): readonly Scope[] {
    return this.scopes.filter((scope) => this.participates(scope, node));
  }

  /** Returns the participants' states. A state that arrives early is omitted until the presence follows. */
  states(scope: Scope): readonly SignedState[] {
    return this.participants(scope).flatMap((node) => this.get(scope, node) ?? []);
  }

  /** Returns a short hash that is equal on two nodes if they hold the same states in `scopes`. */
  digest(scopes: readonly Scope[]): string {
    return hashOfSet(scopes.map((scope) => this.#digestOf(scope))).slice(0, digestLength);
  }

  #digestOf(scope: Scope): string {
    const digest =
      this.#digests.get(scope) ?? hashOfSet(this.states(scope).map(({ head }) => head.signature));
    this.#digests.set(scope, digest);
    return digest;
  }

  #invalidate(scope: Scope): void {
    this.#digests.delete(scope);
    if (scope !== "cluster") return;
    // A presence determines which states count in the other scopes.
    this.#digests.clear();
    this.#participants.clear();
  }
}
