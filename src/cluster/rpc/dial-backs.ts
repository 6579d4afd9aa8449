import type { Duplex } from "node:stream";
import { type Id, newId, type Random, shortId, WeftError } from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import { isResponsive, statusOf, statusTables } from "../records/node-status.ts";
import { nodeTable } from "../records/records.ts";

/** The most connections that a manager asks of one node. A node with more than 64 would lose the one for its records. */
export const maxDialBacks = 32;

/** A connection that a manager has asked a node for. */
export interface DialBack {
  /** The node names it when it connects. */
  readonly ticket: Id;
  /** Undefined until the node has connected. */
  readonly connection: Duplex | undefined;
  /** Stops waiting, and closes the connection. */
  close(): void;
}

interface Entry extends DialBack {
  readonly node: Id;
  connection: Duplex | undefined;
  isRedeemed: boolean;
}

/** The connections that a manager has asked its nodes for. Each ends when its node falls silent or is removed. */
export class DialBacks {
  readonly #store: Store;
  readonly #random: Random;
  readonly #entries = new Map<string, Entry>();

  constructor(store: Store, random: Random) {
    this.#store = store;
    this.#random = random;
  }

  /** Begins to wait for a connection of a node. Throws QUOTA_EXCEEDED. */
  expect(node: Id): DialBack {
    const store = this.#store;
    if ([...this.#entries.values()].filter((entry) => entry.node === node).length >= maxDialBacks)
      throw new WeftError(
        "QUOTA_EXCEEDED",
        `this manager already has ${maxDialBacks} open streams to the node. Close one, or use another manager`,
      );
    const ticket = newId(this.#random);
    const check = () => {
      if (nodeTable.get(store, node) === undefined || !isResponsive(statusOf(store, node))) entry.close();
    };
    const watches = [nodeTable, ...statusTables].map((table) => table.watch(store, check));
    const close = () => {
      this.#entries.delete(ticket);
      for (const unwatch of watches.splice(0)) unwatch();
      entry.connection?.destroy();
    };
    const entry: Entry = { ticket, node, connection: undefined, isRedeemed: false, close };
    this.#entries.set(ticket, entry);
    return entry;
  }

  /** Returns what takes a node's connection. A ticket counts once, and only for the node that got it. Throws UNEXPECTED_CONNECTION. */
  redeem(node: Id, ticket: string): (connection: Duplex) => void {
    const entry = this.#entries.get(ticket);
    if (entry?.node !== node || entry.isRedeemed)
      throw new WeftError(
        "UNEXPECTED_CONNECTION",
        `unexpected dial-back connection from node ${shortId(node)}`,
      );
    entry.isRedeemed = true;
    return (connection) => {
      entry.connection = connection.once("close", entry.close);
      if (connection.destroyed || !this.#entries.has(ticket)) entry.close();
    };
  }
}
