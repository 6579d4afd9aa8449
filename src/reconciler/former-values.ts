import {
  type Found,
  hostNetns,
  type Identity,
  identityOf,
  type Kernel,
  type KernelObject,
  linkIdentity,
} from "../kernel/index.ts";
import type { Belief } from "./belief.ts";
import type { Desired } from "./desired.ts";
import type { Step } from "./diff.ts";
import { isJournalKind, type Journal, type JournalEntry, type JournalObject } from "./journal.ts";
import { identityOfPlanned, type PlannedObject } from "./object.ts";

/**
 * Whether the journal must keep the former value of an object: it is in the host's namespace, and not on a link that
 * weft created. `isOwnLink` tells whether weft created the host's link of that name.
 */
export function needsJournal(
  object: PlannedObject,
  isOwnLink: (link: string) => boolean,
): object is JournalObject {
  if (!isJournalKind(object) || object.netns !== hostNetns) return false;
  return object.link === undefined || !isOwnLink(object.link);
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
    for (const { object } of creations) {
      if (!isOwnHostLink(object)) continue;
      const { name, spec } = object;
      newLinks.add(name);
      if (spec.type === "veth" && spec.peer.netns === hostNetns) newLinks.add(spec.peer.name);
    }
    const isOwn = (link: string) => newLinks.has(link) || this.#isOwnLink(link);
    const unrecorded: JournalObject[] = [];
    for (const { object, identity } of creations)
      if (needsJournal(object, isOwn) && !this.has(identity)) unrecorded.push(object);
    if (unrecorded.length === 0) return;
    const found = await this.#kernel.read({ namespaces: [], lookUp: unrecorded });
    const values = found.map(({ object }) => object).filter(isJournalKind);
    const former = new Map(values.map((object) => [identityOf(object), object]));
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
    const gone = entries.filter(
      ({ object: { link } }) => link !== undefined && link !== "lo" && !links.has(link),
    );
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

  #needsJournal(object: PlannedObject): object is JournalObject {
    return needsJournal(object, (link) => this.#isOwnLink(link));
  }

  /** Whether weft created the link of this name in the host's namespace. */
  #isOwnLink(link: string): boolean {
    const identity = this.#belief.providerOf(linkIdentity(hostNetns, link));
    const object = this.#belief.get(identity) ?? this.#desired.get(identity)?.object;
    return object !== undefined && isOwnHostLink(object);
  }
}

function isOwnHostLink(object: PlannedObject): object is KernelObject & { readonly kind: "link" } {
  return object.kind === "link" && object.netns === hostNetns && object.spec.type !== "adopted";
}
