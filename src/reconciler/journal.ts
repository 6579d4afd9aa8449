import {
  type Found,
  hostNetns,
  type Identity,
  identityOf,
  type Kernel,
  type KernelObject,
  linkIdentity,
} from "../kernel/index.ts";
import type { Store } from "../store/index.ts";
import type { Belief } from "./belief.ts";
import type { Desired } from "./desired.ts";
import type { Step } from "./diff.ts";
import { identityOfPlanned, type PlannedObject } from "./object.ts";

/** The value that an object had before weft wrote it, for an object that cannot carry weft's mark. */
export interface JournalEntry {
  readonly object: KernelObject;
  /** The former value, or null when the object did not exist. */
  readonly former: KernelObject | null;
}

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

const folder = "journal/";

/** An entry with the host and boot that it belongs to. Entries of older versions of weft lack it. */
interface StoredEntry extends JournalEntry {
  readonly host?: string;
}

/** A journal in the controller's store, under `journal/`. */
export class StoreJournal implements Journal {
  readonly #store: Store;
  #host: string | undefined;

  constructor(store: Store) {
    this.#store = store;
  }

  get(identity: Identity): JournalEntry | undefined {
    const stored = this.#store.get(keyOf(identity)) as StoredEntry | undefined; // only record() writes below journal/
    return stored && entryOf(stored);
  }

  *entries(): Iterable<JournalEntry> {
    for (const stored of this.#stored()) yield entryOf(stored);
  }

  async record(entries: readonly JournalEntry[]): Promise<void> {
    const host = this.#host === undefined ? {} : { host: this.#host };
    await this.#store.transact((transaction) => {
      for (const entry of entries) transaction.put(keyOf(identityOf(entry.object)), { ...entry, ...host });
    });
  }

  async forget(identities: readonly Identity[]): Promise<void> {
    await this.#store.transact((transaction) => {
      for (const identity of identities) transaction.delete(keyOf(identity));
    });
  }

  /**
   * Starts to keep entries for `host`, which identifies a network namespace and its boot. Deletes the entries of all
   * other hosts: after a boot the values that weft wrote are gone, and the current ones are the host's own.
   */
  async startOn(host: string): Promise<void> {
    this.#host = host;
    const stored = [...this.#stored()];
    const others = stored.filter((entry) => entry.host !== undefined && entry.host !== host);
    const unnamed = stored.filter((entry) => entry.host === undefined); // written by an older version
    if (others.length > 0) await this.forget(others.map(({ object }) => identityOf(object)));
    if (unnamed.length > 0) await this.record(unnamed.map(entryOf));
  }

  *#stored(): Iterable<StoredEntry> {
    for (const { value } of this.#store.range(folder)) yield value as StoredEntry; // only record() writes there
  }
}

function entryOf({ object, former }: StoredEntry): JournalEntry {
  return { object, former };
}

/** Returns the store's key for an identity. Identities are encoded because they can contain slashes. */
function keyOf(identity: Identity): string {
  return folder + encodeURIComponent(identity);
}

/**
 * Whether the journal must keep the former value of an object: it is in the host's namespace, and not on a link that
 * weft created. `isOwnLink` tells whether weft created the host's link of that name.
 */
export function needsJournal(
  object: PlannedObject,
  isOwnLink: (link: string) => boolean,
): object is KernelObject {
  switch (object.kind) {
    case "sysctl":
      return object.netns === hostNetns && (object.link === undefined || !isOwnLink(object.link));
    case "port":
    case "address":
    case "up":
      return object.netns === hostNetns && !isOwnLink(object.link);
    default:
      return false;
  }
}

/** The parts of the reconciler that {@link FormerValues} uses. */
interface FormerValuesInit {
  readonly kernel: Kernel;
  readonly journal: Journal;
  readonly desired: Desired;
  readonly belief: Belief;
}

/**
 * Handles objects that cannot carry weft's mark, such as the host's sysctls. Their values from before weft are written
 * to the journal before weft changes them, and restored when no owner wants weft's value any more.
 */
export class FormerValues {
  readonly #kernel: Kernel;
  readonly #journal: Journal;
  readonly #desired: Desired;
  readonly #belief: Belief;

  constructor({ kernel, journal, desired, belief }: FormerValuesInit) {
    this.#kernel = kernel;
    this.#journal = journal;
    this.#desired = desired;
    this.#belief = belief;
  }

  /**
   * Writes the current values of the objects that the steps will change to the journal. An entry that the journal
   * already has stays.
   */
  async record(creations: readonly Step[]): Promise<void> {
    // Links that the same steps create belong to weft too, although they do not exist yet.
    const newLinks = new Set<string>();
    for (const { object } of creations) if (isOwnHostLink(object)) newLinks.add(object.name);
    const isOwn = (link: string) => newLinks.has(link) || this.#isOwnLink(link);
    const unrecorded: KernelObject[] = [];
    for (const { object, identity } of creations)
      if (needsJournal(object, isOwn) && !this.has(identity)) unrecorded.push(object);
    if (unrecorded.length === 0) return;
    const found = await this.#kernel.read({ namespaces: [], lookUp: unrecorded });
    const former = new Map(found.map(({ object }) => [identityOfPlanned(object), object]));
    await this.#journal.record(
      unrecorded.map(
        (object): JournalEntry => ({ object, former: former.get(identityOfPlanned(object)) ?? null }),
      ),
    );
  }

  /** Whether the journal has an entry for the object. */
  has(identity: Identity): boolean {
    return this.#journal.get(identity) !== undefined;
  }

  /**
   * Returns the step that replaces a deletion: the restoration of the former value, if the journal has one, or else the
   * deletion itself. If the journal has no entry for a link's up state or bridge membership, weft did not set it,
   * because weft writes the journal first. Such a state stays as it is.
   */
  restoreInstead(deletion: Step): Step {
    const { object, identity } = deletion;
    if (!this.#needsJournal(object)) return deletion;
    const entry = this.#journal.get(identity);
    const isState = object.kind === "up" || object.kind === "port";
    const former = entry === undefined && isState ? object : (entry?.former ?? null);
    if (former === null) return deletion;
    return { step: "change", identity, object: former, former: object, effects: [], restores: true };
  }

  /**
   * Checks the objects that owners are about to give up and that seem to be gone, but have a journal entry. An object
   * that exists after all is added to the belief, so that its former value is restored. The entries of the others are
   * deleted: if somebody later creates an object of that name, weft must not overwrite it.
   */
  async refresh(givenUp: readonly Identity[]): Promise<void> {
    const entries = givenUp.flatMap((identity) => {
      const entry = this.#belief.get(identity) === undefined ? this.#journal.get(identity) : undefined;
      return entry === undefined ? [] : [{ identity, object: entry.object }];
    });
    if (entries.length === 0) return;
    const found = await this.#kernel.read({ namespaces: [], lookUp: entries.map(({ object }) => object) });
    const existing = new Set(found.map(({ object }) => identityOfPlanned(object)));
    for (const { identity, object } of entries) if (existing.has(identity)) this.#belief.add(object);
    const gone = entries.filter(({ identity }) => !existing.has(identity));
    if (gone.length > 0) await this.#journal.forget(gone.map(({ identity }) => identity));
  }

  /**
   * Deletes the entries of objects on host links that a reading did not find. The objects disappeared with their link.
   * A new link of that name is another link, and keeps its own values.
   */
  async forgetGoneLinks(found: readonly Found[]): Promise<void> {
    const entries = [...this.#journal.entries()];
    if (entries.length === 0) return;
    const links = new Set<string>();
    for (const { object } of found)
      if (object.kind === "link" && object.netns === hostNetns) links.add(object.name);
    const gone = entries.filter(({ object }) => {
      const link = linkOf(object);
      return link !== undefined && link !== "lo" && !links.has(link);
    });
    if (gone.length > 0) await this.#journal.forget(gone.map(({ object }) => identityOf(object)));
  }

  /** Returns the objects in the journal that no owner wants any more. */
  unwanted(): readonly KernelObject[] {
    return [...this.#journal.entries()].flatMap(({ object }) =>
      this.#desired.get(identityOfPlanned(object)) === undefined ? [object] : [],
    );
  }

  /** Deletes the entries of objects that no owner wants any more and that have been restored. */
  async forget(identities: readonly Identity[]): Promise<void> {
    const done = identities.filter((one) => this.#desired.get(one) === undefined && this.has(one));
    for (const identity of done) this.#belief.remove(identity);
    if (done.length > 0) await this.#journal.forget(done);
  }

  /** Deletes the entries of objects that could not be written. The next attempt reads their current values again. */
  async forgetUnwritten(creations: readonly Identity[]): Promise<void> {
    const unwritten = creations.filter((one) => this.#belief.get(one) === undefined && this.has(one));
    if (unwritten.length > 0) await this.#journal.forget(unwritten);
  }

  #needsJournal(object: PlannedObject): object is KernelObject {
    return needsJournal(object, (link) => this.#isOwnLink(link));
  }

  /** Whether weft created the link of this name in the host's namespace. */
  #isOwnLink(link: string): boolean {
    const identity = this.#belief.providerOf(linkIdentity(hostNetns, link));
    const object = this.#belief.get(identity) ?? this.#desired.get(identity)?.object;
    return object !== undefined && isOwnHostLink(object);
  }
}

/** Returns the name of the link that an object in the journal belongs to, if any. */
function linkOf(object: KernelObject): string | undefined {
  switch (object.kind) {
    case "sysctl":
    case "port":
    case "address":
    case "up":
      return object.link;
    default:
      return undefined;
  }
}

function isOwnHostLink(object: PlannedObject): object is KernelObject & { readonly kind: "link" } {
  return object.kind === "link" && object.netns === hostNetns && object.spec.type !== "adopted";
}
