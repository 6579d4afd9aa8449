import type { Id, IpAddress } from "../../core/index.ts";
import type { AssignedAddresses } from "../manager/addresses.ts";

/**
 * Which holder has which address of the cluster's networks, as the managers' records say. A node keeps this only in memory:
 * it changes with every few containers anywhere, and the node can do without it.
 */
export class AddressHolders {
  readonly #entries = new Map<string, AssignedAddresses>();
  /** The holders by network and address. */
  readonly #holders = new Map<string, Id>();

  /** Takes a changed record of assignedTable. Undefined deletes it. */
  take(key: string, entry: AssignedAddresses | undefined): void {
    const former = this.#entries.get(key);
    for (const address of former?.addresses ?? [])
      if (former !== undefined && this.holderOf(former.network, address) === former.holder)
        this.#holders.delete(`${former.network} ${address}`);
    this.#entries.delete(key);
    if (entry === undefined || entry.addresses.length === 0) return;
    this.#entries.set(key, entry);
    for (const address of entry.addresses) this.#holders.set(`${entry.network} ${address}`, entry.holder);
  }

  /** The records that have addresses, by their keys in the managers' store. */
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

  /** Returns all addresses of a network that have a holder. */
  of(network: Id): readonly { readonly holder: Id; readonly address: IpAddress }[] {
    return [...this.#entries.values()]
      .filter((entry) => entry.network === network)
      .flatMap(({ holder, addresses }) => addresses.map((address) => ({ holder, address })));
  }

  /** Whether a node has addresses of a network. */
  holds(node: Id, network: Id): boolean {
    return [...this.#entries.values()].some((entry) => entry.holder === node && entry.network === network);
  }
}
