import { canonicalJson, deepEqual, WeftError } from "../core/index.ts";
import type { Effect, Identity } from "../kernel/index.ts";
import { identityOfPlanned, type OwnerId, type PlannedObject, type Wanted } from "./object.ts";

/** The objects that some owners want from now on. Each list replaces everything that its owner wanted before. */
export type Changes = ReadonlyMap<OwnerId, readonly Wanted[]>;

/** The effects that one owner attached to an object. */
type OwnerEffects = Required<Pick<Wanted, "effects" | "effectsWhenGone">>;

type Owners = ReadonlyMap<OwnerId, OwnerEffects>;

const noEffects: OwnerEffects = { effects: [], effectsWhenGone: [] };

const nobody: Owners = new Map();

/**
 * The owners that a change adds to one object and removes from it. It refers to the owners before the change instead of
 * copying them, because thousands of networks can share one table.
 */
class Draft {
  readonly object: PlannedObject;
  readonly #base: Owners;
  /** Former owners that the change removes. Created when needed, because most changes remove none. */
  #removed: Set<OwnerId> | undefined;
  readonly #added = new Map<OwnerId, OwnerEffects>();

  constructor(object: PlannedObject, base: Owners) {
    this.object = object;
    this.#base = base;
  }

  /** The number of owners after the change. */
  get size(): number {
    return this.#base.size - (this.#removed?.size ?? 0) + this.#added.size;
  }

  /** Effects that run after the object was created or changed, without duplicates. */
  get effects(): readonly Effect[] {
    return effectsOf(this, "effects");
  }

  /** Effects that run after the object was removed, without duplicates. */
  get effectsWhenGone(): readonly Effect[] {
    return effectsOf(this, "effectsWhenGone");
  }

  /** Calls `visit` for each owner after the change. */
  forEachOwner(visit: (effects: OwnerEffects, owner: OwnerId) => void): void {
    for (const [owner, effects] of this.#base) if (!this.#removed?.has(owner)) visit(effects, owner);
    this.#added.forEach(visit);
  }

  remove(owner: OwnerId): void {
    if (!this.#added.delete(owner) && this.#base.has(owner)) this.#removeFormer(owner);
  }

  add(owner: OwnerId, { effects = [], effectsWhenGone = [] }: Omit<Wanted, "object">): void {
    const former = this.#removed?.has(owner) ? undefined : this.#base.get(owner);
    const own = this.#added.get(owner) ?? former ?? noEffects;
    if (this.#base.has(owner)) this.#removeFormer(owner);
    const hasEffects = effects.length + effectsWhenGone.length > 0;
    this.#added.set(
      owner,
      hasEffects
        ? {
            effects: [...own.effects, ...effects],
            effectsWhenGone: [...own.effectsWhenGone, ...effectsWhenGone],
          }
        : own,
    );
  }

  /** Returns a draft for another value of the object, with the same former owners removed. */
  withObject(object: PlannedObject): Draft {
    const draft = new Draft(object, this.#base);
    for (const owner of this.#removed ?? []) draft.remove(owner);
    return draft;
  }

  /** Returns the owners after the change. `before` is modified in place. */
  applyTo(before: Map<OwnerId, OwnerEffects> | undefined): Map<OwnerId, OwnerEffects> {
    if (before === undefined) return this.#added;
    for (const owner of this.#removed ?? []) before.delete(owner);
    for (const [owner, own] of this.#added) before.set(owner, own);
    return before;
  }

  #removeFormer(owner: OwnerId): void {
    this.#removed ??= new Set();
    this.#removed.add(owner);
  }
}

/** Returns the effects of one sort from all owners, without duplicates. */
function effectsOf(draft: Draft, sort: keyof OwnerEffects): readonly Effect[] {
  let all: readonly Effect[] = noEffects[sort];
  draft.forEachOwner(({ [sort]: effects }) => {
    if (effects.length > 0) all = all.length === 0 ? effects : [...all, ...effects];
  });
  return withoutDuplicates(all);
}

/** A wanted object with its owners. */
class Entry {
  readonly object: PlannedObject;
  readonly #owners: Map<OwnerId, OwnerEffects>;

  constructor(object: PlannedObject, owners: Map<OwnerId, OwnerEffects>) {
    this.object = object;
    this.#owners = owners;
  }

  /** The owners, each with the effects that it attached to the object. */
  get owners(): Owners {
    return this.#owners;
  }

  /** Effects that run after the object was created or changed, without duplicates. */
  get effects(): readonly Effect[] {
    return new Draft(this.object, this.#owners).effects;
  }

  /** Effects that run after the object was removed, without duplicates. */
  get effectsWhenGone(): readonly Effect[] {
    return new Draft(this.object, this.#owners).effectsWhenGone;
  }

  /** Returns the entry after the change. The map of owners is modified in place. */
  apply(draft: Draft): Entry {
    return new Entry(draft.object, draft.applyTo(this.#owners));
  }
}

/** A change that was computed but not accepted yet; see {@link Desired.propose}. */
export interface Proposal {
  readonly changes: Changes;
  /**
   * The objects that the owners in `changes` wanted before or want now. Undefined means that no owner would want the
   * object any more.
   */
  readonly entries: ReadonlyMap<Identity, Draft | undefined>;
  /** The number of changes that had been accepted when the proposal was computed. */
  readonly version: number;
}

/** All wanted objects with their owners. An object is wanted as long as it has an owner. */
export class Desired {
  readonly #entries = new Map<Identity, Entry>();
  readonly #byOwner = new Map<OwnerId, readonly Wanted[]>();
  #version = 0;

  /** Returns the wanted object with this identity. */
  get(identity: Identity): Entry | undefined {
    return this.#entries.get(identity);
  }

  /** Returns the identities of all wanted objects. */
  identities(): Iterable<Identity> {
    return this.#entries.keys();
  }

  /** Returns the objects that an owner wants. */
  wantedBy(owner: OwnerId): readonly Wanted[] {
    return this.#byOwner.get(owner) ?? [];
  }

  /** Returns all owners that want at least one object. */
  owners(): Iterable<OwnerId> {
    return this.#byOwner.keys();
  }

  /**
   * Computes the result of `changes` without accepting them. Throws OBJECT_CONFLICT when two owners would want
   * different values of one object.
   */
  propose(changes: Changes): Proposal {
    const drafts = new Map<Identity, Draft | undefined>();
    const former: Identity[] = [];
    for (const owner of changes.keys()) {
      for (const { object } of this.wantedBy(owner)) {
        const identity = identityOfPlanned(object);
        this.#draft(drafts, identity)?.remove(owner);
        former.push(identity);
      }
    }
    for (const [owner, wanted] of changes) {
      for (const one of wanted) this.#add(drafts, owner, one);
    }
    for (const identity of former) if (drafts.get(identity)?.size === 0) drafts.set(identity, undefined);
    return { changes, entries: drafts, version: this.#version };
  }

  /**
   * Accepts a proposal and returns the changes that would undo it. Throws OBJECT_CONFLICT, and changes nothing, when
   * the proposal conflicts with a change that was accepted after it was computed.
   */
  accept(proposal: Proposal): Changes {
    const { changes, entries } =
      proposal.version === this.#version ? proposal : this.propose(proposal.changes);
    const undo = new Map<OwnerId, readonly Wanted[]>();
    for (const [owner, wanted] of changes) {
      undo.set(owner, this.wantedBy(owner));
      if (wanted.length === 0) this.#byOwner.delete(owner);
      else this.#byOwner.set(owner, wanted);
    }
    for (const [identity, draft] of entries) {
      const entry = this.#entries.get(identity);
      if (draft === undefined) {
        this.#entries.delete(identity);
        continue;
      }
      this.#entries.set(identity, entry?.apply(draft) ?? new Entry(draft.object, draft.applyTo(undefined)));
    }
    this.#version++;
    return undo;
  }

  /**
   * Returns the draft for an identity, or undefined when no owner wants the object. Creates the draft from the current
   * entry if necessary.
   */
  #draft(drafts: Map<Identity, Draft | undefined>, identity: Identity): Draft | undefined {
    const begun = drafts.get(identity);
    if (begun !== undefined) return begun;
    const entry = this.#entries.get(identity);
    const draft = entry === undefined ? undefined : new Draft(entry.object, entry.owners);
    if (draft !== undefined) drafts.set(identity, draft);
    return draft;
  }

  #add(drafts: Map<Identity, Draft | undefined>, owner: OwnerId, wanted: Wanted): void {
    const { object } = wanted;
    const identity = identityOfPlanned(object);
    let draft = this.#draft(drafts, identity);
    if (draft === undefined) {
      draft = new Draft(object, nobody);
      drafts.set(identity, draft);
    } else if (!deepEqual(draft.object, object)) {
      if (draft.size > 0) throw conflict(identity, owner, object, draft);
      // The same change removes all former owners, so the new value replaces the old one.
      draft = draft.withObject(object);
      drafts.set(identity, draft);
    }
    draft.add(owner, wanted);
  }
}

function withoutDuplicates(effects: readonly Effect[]): readonly Effect[] {
  if (effects.length < 2) return effects;
  return [...new Map(effects.map((effect) => [canonicalJson(effect), effect])).values()];
}

function conflict(identity: Identity, owner: OwnerId, wanted: PlannedObject, draft: Draft): WeftError {
  const others: OwnerId[] = [];
  draft.forEachOwner((_effects, other) => others.push(other));
  return new WeftError(
    "OBJECT_CONFLICT",
    `${owner} and ${others.join(", ")} want different values of ${identity}`,
    {
      details: { identity, wanted, existing: draft.object },
    },
  );
}
