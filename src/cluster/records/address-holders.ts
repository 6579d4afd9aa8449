import type { Id, IpAddress } from "../../core/index.ts";
import type { AssignedAddresses } from "./addresses.ts";

/**
 * A node's index of who holds each cluster network address, built from the managers' records. Kept in memory
 * only, because it changes often and the node can work without it.
 */
export class AddressHolders {
  readonly #entries = new Map<string, AssignedAddresses>();
  /** Keyed by {@link holderKey}. */
  readonly #holders = new Map<string, Id>();

  /** Applies a change to an `assignedTable` record. Undefined deletes it. Returns the affected {@link holderKey}s. */
  apply(key: string, entry: AssignedAddresses | undefined): readonly string[] {
    const previous = this.#entries.get(key);
    const [released, held] = [keysOf(previous), keysOf(entry)];
    for (const one of released) if (this.#holders.get(one) === previous?.holder) this.#holders.delete(one);
    this.#entries.delete(key);
    if (entry === undefined || held.length === 0) return released;
    this.#entries.set(key, entry);
    for (const one of held) this.#holders.set(one, entry.holder);
    return [...released, ...held];
  }

  /** Non-empty assignments, by their key in the manager store. */
  get entries(): ReadonlyMap<string, AssignedAddresses> {
    return this.#entries;
  }

  clear(): void {
    this.#entries.clear();
    this.#holders.clear();
  }

  holderOf(network: Id, address: IpAddress): Id | undefined {
    return this.#holders.get(holderKey(network, address));
  }

  of(network: Id): readonly { readonly holder: Id; readonly address: IpAddress }[] {
    return [...this.#entries.values()]
      .filter((entry) => entry.network === network)
      .flatMap(({ holder, addresses }) => addresses.map((address) => ({ holder, address })));
  }

  holds(node: Id, network: Id): boolean {
    return [...this.#entries.values()].some((entry) => entry.holder === node && entry.network === network);
  }
}

export function holderKey(network: Id, address: IpAddress): string {
  return `${network} ${address}`;
}

function keysOf(entry: AssignedAddresses | undefined): readonly string[] {
  return entry?.addresses.map((address) => holderKey(entry.network, address)) ?? [];
}
