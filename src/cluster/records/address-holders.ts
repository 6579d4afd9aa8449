import type { Id, IpAddress } from "../../core/index.ts";
import type { AssignedAddresses } from "./addresses.ts";

/**
 * A node's index of who holds each cluster network address, built from the managers' records. Kept in memory
 * only, because it changes often and the node can work without it.
 */
export class AddressHolders {
  readonly #entries = new Map<string, AssignedAddresses>();
  /** Keyed by network and address. */
  readonly #holders = new Map<string, Id>();

  /** Applies a change to an `assignedTable` record. An undefined entry deletes it. */
  apply(key: string, entry: AssignedAddresses | undefined): void {
    const previous = this.#entries.get(key);
    for (const address of previous?.addresses ?? [])
      if (previous !== undefined && this.holderOf(previous.network, address) === previous.holder)
        this.#holders.delete(`${previous.network} ${address}`);
    this.#entries.delete(key);
    if (entry === undefined || entry.addresses.length === 0) return;
    this.#entries.set(key, entry);
    for (const address of entry.addresses) this.#holders.set(`${entry.network} ${address}`, entry.holder);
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
    return this.#holders.get(`${network} ${address}`);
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
