import { type Identity, removesContents } from "../kernel/index.ts";
import {
  identityOfPlanned,
  type PlannedObject,
  parentsOfPlanned,
  peerIdentitiesOfPlanned,
} from "./object.ts";

const nothing: ReadonlySet<Identity> = new Set();

/**
 * The reconciler's cache of existing objects: the last kernel read plus every change applied since. Removing
 * an object also removes its children, except for in-process resources, which stay until released.
 */
export class StateCache {
  readonly #objects = new Map<Identity, PlannedObject>();
  /** Maps the identity of a veth peer to that of the link it was created with. */
  readonly #providers = new Map<Identity, Identity>();
  readonly #children = new Map<Identity, Set<Identity>>();

  get(identity: Identity): PlannedObject | undefined {
    return this.#objects.get(identity);
  }

  identities(): Iterable<Identity> {
    return this.#objects.keys();
  }

  /** Maps a veth peer to the link it was created with. Any other identity is returned unchanged. */
  providerOf(identity: Identity): Identity {
    return this.#providers.get(identity) ?? identity;
  }

  /** Records that an object exists, replacing any object with the same identity. */
  add(object: PlannedObject): void {
    const identity = identityOfPlanned(object);
    // The previous value may have had different parents, e.g. a route on another link.
    this.#removeOne(identity);
    this.#objects.set(identity, object);
    for (const provided of peerIdentitiesOfPlanned(object)) this.#providers.set(provided, identity);
    for (const parent of parentsOfPlanned(object)) {
      const children = this.#children.get(parent);
      if (children === undefined) this.#children.set(parent, new Set([identity]));
      else children.add(identity);
    }
  }

  /** Removes an object and the kernel objects that it contained. */
  remove(identity: Identity): void {
    const object = this.#objects.get(identity);
    if (object === undefined || object.kind === "resource" || removesContents(object))
      for (const inside of this.descendants(identity))
        if (this.#objects.get(inside)?.kind !== "resource") this.#removeOne(inside);
    this.#removeOne(identity);
  }

  /** Replaces the cached kernel objects that match `isReplaced` (default: all). */
  replaceKernelObjects(
    objects: Iterable<PlannedObject>,
    isReplaced: (object: PlannedObject) => boolean = () => true,
  ): void {
    // Update incrementally: a host can have 100,000 objects, and nearly all are already cached.
    const added = new Set(objects);
    for (const [identity, object] of this.#objects) {
      const isKnown = added.delete(object);
      if (!isKnown && object.kind !== "resource" && isReplaced(object)) this.#removeOne(identity);
    }
    for (const object of added) this.add(object);
  }

  #removeOne(identity: Identity): void {
    const object = this.#objects.get(identity);
    if (object === undefined) return;
    this.#objects.delete(identity);
    for (const provided of peerIdentitiesOfPlanned(object))
      if (this.#providers.get(provided) === identity) this.#providers.delete(provided);
    for (const parent of parentsOfPlanned(object)) {
      const children = this.#children.get(parent);
      children?.delete(identity);
      if (children?.size === 0) this.#children.delete(parent);
    }
  }

  /** Returns the identities of all direct and indirect children of an object. */
  descendants(identity: Identity): ReadonlySet<Identity> {
    if (!this.#objects.has(identity) && !this.#children.has(identity)) return nothing;
    const found = new Set<Identity>();
    const visit = (one: Identity) => {
      const object = this.#objects.get(one);
      const names = object === undefined ? [one] : [one, ...peerIdentitiesOfPlanned(object)];
      for (const name of names) {
        for (const child of this.#children.get(name) ?? []) {
          if (found.has(child)) continue;
          found.add(child);
          visit(child);
        }
      }
    };
    visit(identity);
    return found;
  }
}
