import { inSlices } from "../../core/index.ts";
import {
  type FoundObject,
  hostNetns,
  type Identity,
  identityOf,
  type KernelObject,
  type KernelQuery,
  type NetnsRef,
  parentsOf,
  tableOfSet,
} from "../kernel/index.ts";
import { comparePlanned, identityOfPlanned, type PlannedObject } from "./object.ts";

/** A difference between the host's actual state and the desired state. */
export type Drift =
  | { readonly drift: "missing"; readonly identity: Identity; readonly wanted: KernelObject }
  | {
      readonly drift: "changed";
      readonly identity: Identity;
      readonly wanted: KernelObject;
      readonly found: KernelObject;
    }
  /** The object is marked as weft's but is not in the desired state. */
  | { readonly drift: "left-over"; readonly identity: Identity; readonly found: KernelObject };

/** A read-only view of the desired state. */
export interface WantedObjects {
  get(identity: Identity): WantedEntry | undefined;
  identities(): Iterable<Identity>;
}

interface WantedEntry {
  readonly object: PlannedObject;
  /**
   * True if the object is left over from an interrupted removal. If the corresponding kernel object lacks
   * weft's ownership mark, the two are considered the same only when their values are equal.
   */
  readonly abandoned?: true;
}

/**
 * Extends the observed state with the links that were handed over to a container engine. These links still
 * exist, but are not visible in the host namespace. Veth pairs are skipped, because their host end remains
 * visible.
 */
export function withHandedOver(
  desired: WantedObjects,
  found: readonly FoundObject[],
): readonly FoundObject[] {
  const moved = new Map<Identity, FoundObject>();
  for (const { identity, object } of kernelObjects(desired))
    if (object.kind === "link" && object.handedOver === true && object.spec.type !== "veth")
      moved.set(identity, { object, marked: true });
  return moved.size === 0
    ? found
    : [...found.filter(({ object }) => !moved.has(identityOf(object))), ...moved.values()];
}

/** Compares observed and desired state. `found` must be read while no deletions are in progress. */
export async function driftOf(
  desired: WantedObjects,
  found: readonly FoundObject[],
): Promise<readonly Drift[]> {
  const existing = new Map<Identity, FoundObject>();
  for await (const slice of inSlices(found))
    for (const one of slice) existing.set(identityOfPlanned(one.object), one);
  const drifts: Drift[] = [];
  for await (const slice of inSlices([...kernelObjects(desired)]))
    for (const { identity, object: wanted } of slice) {
      const match = existing.get(identity);
      if (match === undefined) drifts.push({ drift: "missing", identity, wanted });
      else if (comparePlanned(wanted, match.object) !== "none")
        drifts.push({ drift: "changed", identity, wanted, found: match.object });
    }
  for (const [identity, { object, marked }] of existing) {
    if (marked && desired.get(identity) === undefined && !isElementOfForeignSet(desired, object))
      drifts.push({ drift: "left-over", identity, found: object });
  }
  return drifts;
}

/**
 * Selects the observed objects that weft may modify: desired objects, and leftovers marked as weft's.
 * Excludes any foreign link that has taken the name of a desired link, along with everything on it.
 */
export async function manageableObjects(
  desired: Pick<WantedObjects, "get">,
  found: readonly FoundObject[],
): Promise<readonly KernelObject[]> {
  const foreign = foreignLinks(desired, found);
  const ifManageable = ({ object, marked }: FoundObject): readonly KernelObject[] => {
    // An address on a foreign link is not weft's, even if the same address is desired on weft's link.
    if (foreign.size > 0 && !marked && parentsOf(object).some((one) => foreign.has(one))) return [];
    const identity = identityOf(object);
    const { object: wanted, abandoned = false } = desired.get(identity) ?? {};
    if (wanted === undefined || wanted.kind === "resource")
      return marked && !isElementOfForeignSet(desired, object) ? [object] : [];
    if (foreign.has(identity)) return [];
    if (comparePlanned(wanted, object) === "none") return [wanted];
    return abandoned && !marked ? [] : [object];
  };
  const objects: KernelObject[] = [];
  for await (const slice of inSlices(found)) objects.push(...slice.flatMap(ifManageable));
  return objects;
}

/** Whether the object is an element of a user-defined set in one of weft's nftables tables. */
function isElementOfForeignSet(desired: Pick<WantedObjects, "get">, object: KernelObject): boolean {
  if (object.kind !== "nft-element") return false;
  const table = desired.get(tableOfSet(object))?.object;
  return table?.kind === "nft-table" && table.definition.sets[object.set] === undefined;
}

/**
 * Returns links created by other software whose names collide with links that weft needs to create. weft
 * leaves them untouched, and creating its own link fails with a conflict error.
 */
function foreignLinks(
  desired: Pick<WantedObjects, "get">,
  found: readonly FoundObject[],
): ReadonlySet<Identity> {
  const foreign = new Set<Identity>();
  for (const { object, marked } of found) {
    if (marked || object.kind !== "link") continue;
    const identity = identityOf(object);
    const wanted = desired.get(identity)?.object;
    if (wanted?.kind === "link" && wanted.spec.type !== "adopted" && wanted.spec.type !== "moved")
      foreign.add(identity);
  }
  return foreign;
}

/**
 * Builds the query that reads `wants` from the kernel. The query flags any namespaces that are no longer in
 * the desired state.
 */
export function queryFor(
  wants: WantedObjects,
  desired: WantedObjects = wants,
): Pick<KernelQuery, "namespaces" | "lookUp" | "abandoned"> {
  const namespaces = namespacesOf(wants);
  const query = { namespaces, lookUp: objectsToLookUp(wants) };
  if (wants === desired) return query;
  const wanted = new Set(namespacesOf(desired));
  return { ...query, abandoned: new Set(namespaces.filter((netns) => !wanted.has(netns))) };
}

/** Returns the namespaces to read: the host namespace and any that contain desired objects. */
function namespacesOf(desired: WantedObjects): readonly NetnsRef[] {
  const namespaces = new Set<NetnsRef>([hostNetns]);
  for (const { object } of kernelObjects(desired)) if (object.kind !== "file") namespaces.add(object.netns);
  return [...namespaces];
}

/** Returns the desired objects that must be read individually because the kernel cannot dump them. */
function objectsToLookUp(desired: WantedObjects): readonly KernelObject[] {
  const found: KernelObject[] = [];
  for (const { object } of kernelObjects(desired))
    if (object.kind === "sysctl" || object.kind === "file") found.push(object);
  return found;
}

function* kernelObjects(
  desired: WantedObjects,
): Generator<{ readonly identity: Identity; readonly object: KernelObject }> {
  for (const identity of desired.identities()) {
    const object: PlannedObject | undefined = desired.get(identity)?.object;
    if (object !== undefined && object.kind !== "resource") yield { identity, object };
  }
}
