import { z } from "zod";
import { type Identity, identityOf } from "../kernel/index.ts";
import { InterfaceAddressText, recordOf, type Store, Table } from "../store/index.ts";
import type { PlannedObject } from "./object.ts";

const onLink = { netns: z.string(), link: z.string() };

/**
 * A kernel object that cannot carry weft's mark. src/kernel/objects.ts explains the fields. It has no schemas itself, because the
 * threads and the command line load it and start sooner without zod.
 */
const JournalObject = z.discriminatedUnion("kind", [
  recordOf({
    kind: z.literal("sysctl"),
    netns: z.string(),
    key: z.string(),
    value: z.string(),
    link: z.string().optional(),
    opensTraffic: z.literal(true).optional(),
  }),
  recordOf({
    kind: z.literal("port"),
    ...onLink,
    master: z.string(),
    hairpin: z.boolean(),
    isolated: z.boolean(),
    tunnel: z.literal(true).optional(),
    floods: z.literal(true).optional(),
  }),
  recordOf({ kind: z.literal("address"), ...onLink, address: InterfaceAddressText }),
  recordOf({ kind: z.literal("up"), ...onLink }),
]);
export type JournalObject = z.infer<typeof JournalObject>;

/** Whether the journal can keep objects of this kind. */
export function isJournalKind(object: PlannedObject): object is JournalObject {
  return ["sysctl", "port", "address", "up"].includes(object.kind);
}

/** The value that an object had before weft wrote it. */
const JournalEntry = recordOf({
  object: JournalObject,
  /** The former value, or null when the object did not exist. */
  former: JournalObject.nullable(),
});
export type JournalEntry = z.infer<typeof JournalEntry>;

/**
 * Keeps former values durably, so that a later process can restore them. An entry is written before weft changes the
 * object.
 */
export interface Journal {
  get(identity: Identity): JournalEntry | undefined;
  entries(): Iterable<JournalEntry>;
  /** Writes the entries. Resolves when they are durable. */
  record(entries: readonly JournalEntry[]): Promise<void>;
  forget(identities: readonly Identity[]): Promise<void>;
}

/** The entries, each with the host and boot that it belongs to; see {@link StoreJournal.startOn}. */
const table = new Table("journal", recordOf({ ...JournalEntry.unwrap().shape, host: z.string().optional() }));

/** A journal in the controller's store. Each method that reads throws STORE for a damaged entry. */
export class StoreJournal implements Journal {
  readonly #store: Store;
  #host: string | undefined;

  constructor(store: Store) {
    this.#store = store;
  }

  get(identity: Identity): JournalEntry | undefined {
    const stored = table.get(this.#store, keyOf(identity));
    return stored && withoutHost(stored);
  }

  entries(): Iterable<JournalEntry> {
    return table.list(this.#store).map(withoutHost);
  }

  async record(entries: readonly JournalEntry[]): Promise<void> {
    await this.#store.transact((transaction) => {
      for (const entry of entries)
        table.put(transaction, keyOf(identityOf(entry.object)), { ...entry, host: this.#host });
    });
  }

  async forget(identities: readonly Identity[]): Promise<void> {
    await this.#store.transact((transaction) => {
      for (const identity of identities) table.delete(transaction, keyOf(identity));
    });
  }

  /**
   * Starts to keep entries for `host`, which identifies a network namespace and its boot. Deletes the entries of all
   * other hosts: after a boot the values that weft wrote are gone, and the current ones are the host's own.
   */
  async startOn(host: string): Promise<void> {
    this.#host = host;
    const stored = table.list(this.#store);
    const others = stored.filter((entry) => entry.host !== undefined && entry.host !== host);
    const unnamed = stored.filter((entry) => entry.host === undefined); // recorded before the first start
    if (others.length > 0) await this.forget(others.map(({ object }) => identityOf(object)));
    if (unnamed.length > 0) await this.record(unnamed);
  }
}

function withoutHost({ object, former }: JournalEntry): JournalEntry {
  return { object, former };
}

/** Returns the table's key for an identity. Identities are encoded because they can contain slashes. */
function keyOf(identity: Identity): string {
  return encodeURIComponent(identity);
}
