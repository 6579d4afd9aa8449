import { canonicalJson, deepEqual, WeftError } from "../../core/index.ts";
import type { Effect, Identity } from "../kernel/index.ts";
import { identityOfPlanned, type OwnerId, type PlannedObject, type Wanted } from "./object.ts";

/** New desired objects, per owner. Each list fully replaces that owner's previous list. */
export type Changes = ReadonlyMap<OwnerId, readonly Wanted[]>;

/** The side effects that one owner has requested for an object's creation and removal. */
type OwnerEffects = Required<Pick<Wanted, "effects" | "effectsWhenGone">>;

type Owners = ReadonlyMap<OwnerId, OwnerEffects>;

const noEffects: OwnerEffects = { effects: [], effectsWhenGone: [] };

const noOwners: Owners = new Map();

/**
 * A pending change to one object's set of owners. It is stored as a delta rather than a copy, because
 * thousands of networks can share one nftables table.
 */
class Draft {
  readonly object: PlannedObject;
  readonly #base: Owners;
  /** Owners that the change removes. Allocated lazily because most changes remove none. */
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

  /** Deduplicated effects to run after the object is created or changed. */
  get effects(): readonly Effect[] {
    return effectsOf(this, "effects");
  }

  /** Deduplicated effects to run after the object is removed. */
  get effectsWhenGone(): readonly Effect[] {
    return effectsOf(this, "effectsWhenGone");
  }

  /** Calls `visit` for each owner that the object will have after the change. */
  forEachOwner(visit: (effects: OwnerEffects, owner: OwnerId) => void): void {
    for (const [owner, effects] of this.#base) if (!this.#removed?.has(owner)) visit(effects, owner);
    this.#added.forEach(visit);
  }

  remove(owner: OwnerId): void {
    if (!this.#added.delete(owner) && this.#base.has(owner)) this.#removePrevious(owner);
  }

  add(owner: OwnerId, { effects = [], effectsWhenGone = [] }: Omit<Wanted, "object">): void {
    const previous = this.#removed?.has(owner) ? undefined : this.#base.get(owner);
    const own = this.#added.get(owner) ?? previous ?? noEffects;
    if (this.#base.has(owner)) this.#removePrevious(owner);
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

  /** Returns a new draft with a different object value and the same removed owners. */
  withObject(object: PlannedObject): Draft {
    const draft = new Draft(object, this.#base);
    for (const owner of this.#removed ?? []) draft.remove(owner);
    return draft;
  }

  /** Applies the owner changes to `before` in place and returns the result. */
  applyTo(before: Map<OwnerId, OwnerEffects> | undefined): Map<OwnerId, OwnerEffects> {
    if (before === undefined) return this.#added;
    for (const owner of this.#removed ?? []) before.delete(owner);
    for (const [owner, own] of this.#added) before.set(owner, own);
    return before;
  }

  #removePrevious(owner: OwnerId): void {
    this.#removed ??= new Set();
    this.#removed.add(owner);
  }
}

/** Collects and deduplicates one kind of effect across all owners. */
function effectsOf(draft: Draft, kind: keyof OwnerEffects): readonly Effect[] {
  let all: readonly Effect[] = noEffects[kind];
  draft.forEachOwner(({ [kind]: effects }) => {
    if (effects.length > 0) all = all.length === 0 ? effects : [...all, ...effects];
  });
  return withoutDuplicates(all);
}

/** A desired object and its owners. */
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

  /** Deduplicated effects to run after the object is created or changed. */
  get effects(): readonly Effect[] {
    return new Draft(this.object, this.#owners).effects;
  }

  /** Deduplicated effects to run after the object is removed. */
  get effectsWhenGone(): readonly Effect[] {
    return new Draft(this.object, this.#owners).effectsWhenGone;
  }

  /** Returns the entry after the change. The map of owners is modified in place. */
  apply(draft: Draft): Entry {
    return new Entry(draft.object, draft.applyTo(this.#owners));
  }
}

/** A change that has been computed but not yet accepted. See {@link Desired.propose}. */
export interface Proposal {
  readonly changes: Changes;
  /** A draft for each object affected by the change, or undefined if the object loses its last owner. */
  readonly entries: ReadonlyMap<Identity, Draft | undefined>;
  /** The version of the desired state that this proposal is based on. */
  readonly version: number;
}

/** The desired state. An object stays in it as long as it has at least one owner. */
export class Desired {
  readonly #entries = new Map<Identity, Entry>();
  readonly #byOwner = new Map<OwnerId, readonly Wanted[]>();
  #version = 0;

  get(identity: Identity): Entry | undefined {
    return this.#entries.get(identity);
  }

  identities(): Iterable<Identity> {
    return this.#entries.keys();
  }

  wantedBy(owner: OwnerId): readonly Wanted[] {
    return this.#byOwner.get(owner) ?? [];
  }

  /** Returns every owner with at least one desired object. */
  owners(): Iterable<OwnerId> {
    return this.#byOwner.keys();
  }

  /** Previews `changes`. Throws OBJECT_CONFLICT if two owners would disagree on an object's value. */
  propose(changes: Changes): Proposal {
    const drafts = new Map<Identity, Draft | undefined>();
    const previous: Identity[] = [];
    for (const owner of changes.keys()) {
      for (const { object } of this.wantedBy(owner)) {
        const identity = identityOfPlanned(object);
        this.#draft(drafts, identity)?.remove(owner);
        previous.push(identity);
      }
    }
    for (const [owner, wanted] of changes) {
      for (const one of wanted) this.#add(drafts, owner, one);
    }
    for (const identity of previous) if (drafts.get(identity)?.size === 0) drafts.set(identity, undefined);
    return { changes, entries: drafts, version: this.#version };
  }

  /**
   * Commits a proposal and returns the changes that would undo it. Throws OBJECT_CONFLICT without changing
   * anything if the proposal conflicts with a change accepted in the meantime.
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

  /** Gets or creates the draft for an object. Returns undefined if the object is not desired. */
  #draft(drafts: Map<Identity, Draft | undefined>, identity: Identity): Draft | undefined {
    const existing = drafts.get(identity);
    if (existing !== undefined) return existing;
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
      draft = new Draft(object, noOwners);
      drafts.set(identity, draft);
    } else if (!deepEqual(draft.object, object)) {
      if (draft.size > 0) throw conflict(identity, owner, object, draft);
      // This change also removes all previous owners, so the new value can replace the old one.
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
    `${owner} and ${others.join(", ")} require conflicting values for ${identity}`,
    {
      details: { identity, wanted, existing: draft.object },
    },
  );
}
