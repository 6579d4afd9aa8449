import type { Id, IpAddress } from "../../core/index.ts";
import type { RemoteRecord } from "../../network/cnm/index.ts";
import type { Announcement } from "../../network/drivers/index.ts";
import { type Entry, Gossip, type GossipInit } from "../gossip/index.ts";
import type { NodeRecord } from "../records/records.ts";
import { readEntry, writeEntry } from "./endpoint-entry.ts";

export interface EndpointGossipInit extends GossipInit {
  /** The address where this host receives overlay traffic. */
  readonly vtep: IpAddress;
  /** Returns this host's current IPsec epoch; see EncryptingHost. */
  readonly epoch: () => string;
  /** Called once per malformed entry. */
  readonly onInvalid: (node: Id, why: string) => void;
}

/** Gossip whose entries are endpoints. A driver's table entry travels as an endpoint without addresses. */
export class EndpointGossip extends Gossip {
  readonly #init: EndpointGossipInit;
  /** Caches parsed entries, because every reconcile pass reads all of them. */
  readonly #parsed = new WeakMap<Entry, RemoteRecord | string>();

  constructor(init: EndpointGossipInit) {
    super(init);
    this.#init = init;
  }

  /** Whether this instance is using the given address and VTEP. */
  isAt({ address, vtep }: Pick<NodeRecord, "address" | "vtep">): boolean {
    return this.#init.transport.socketAddress.address === address && this.#init.vtep === vtep;
  }

  /** Publishes an endpoint and joins its network. Sends nothing if it is unchanged. Throws TABLE_FULL. */
  publish(endpoint: Announcement): void {
    const { vtep, epoch } = this.#init;
    this.set(endpoint.network, endpoint.id, writeEntry(endpoint, { vtep, epoch: epoch() }));
  }

  /** Withdraws a published endpoint. */
  retract({ id, network }: Pick<Announcement, "id" | "network">): void {
    this.delete(network, id);
  }

  /**
   * Returns the well-formed endpoints that a node last published on a network, or undefined if they are
   * unknown. Check them with `validEndpoints`.
   */
  endpoints(network: Id, node: Id): readonly RemoteRecord[] | undefined {
    const entries = this.entriesOf(network, node);
    if (entries === undefined) return undefined;
    return [...entries]
      .map(([key, entry]) => this.#parsed.get(entry) ?? this.#parse(network, node, key, entry))
      .filter((read) => typeof read !== "string");
  }

  #parse(network: Id, node: Id, key: string, entry: Entry): RemoteRecord | string {
    const read = readEntry(network, node, key, entry.value);
    this.#parsed.set(entry, read);
    if (typeof read === "string") this.#init.onInvalid(node, read);
    return read;
  }
}
