import { inSlices } from "../core/index.ts";
import {
  containersOf,
  type Found,
  hostNetns,
  type Identity,
  identityOf,
  type KernelObject,
  type KernelQuery,
  type NetnsRef,
  tableIdentity,
} from "../kernel/index.ts";
import { comparePlanned, identityOfPlanned, type PlannedObject } from "./object.ts";

/** One difference between the host and the objects that owners want. */
export type Drift =
  | { readonly drift: "missing"; readonly identity: Identity; readonly wanted: KernelObject }
  | {
      readonly drift: "changed";
      readonly identity: Identity;
      readonly wanted: KernelObject;
      readonly found: KernelObject;
    }
  /** The object carries weft's mark, and no owner wants it. */
  | { readonly drift: "left over"; readonly identity: Identity; readonly found: KernelObject };

/** The objects that owners want, by identity. */
export interface WantedObjects {
  get(identity: Identity): WantedEntry | undefined;
  identities(): Iterable<Identity>;
}

interface WantedEntry {
  readonly object: PlannedObject;
  /**
   * Set for an object of an interrupted removal, which no owner wants any more. A found object without weft's mark is
   * only taken for this one if it has the same value.
   */
  readonly givenUp?: true;
}

/**
 * Adds to `found` the wanted links that an engine has taken from the host. They exist, although no reading shows them. A veth pair
 * leaves one end on the host, and is missing if this end is.
 */
export function withHandedOver(desired: WantedObjects, found: readonly Found[]): readonly Found[] {
  const away = new Map<Identity, Found>();
  for (const { identity, object } of kernelObjects(desired))
    if (object.kind === "link" && object.handedOver === true && object.spec.type !== "veth")
      away.set(identity, { object, marked: true });
  return away.size === 0
    ? found
    : [...found.filter(({ object }) => !away.has(identityOf(object))), ...away.values()];
}

/** Compares the objects that were found with the objects that are wanted. No removal may run during the reading. */
export async function driftOf(desired: WantedObjects, found: readonly Found[]): Promise<readonly Drift[]> {
  const existing = new Map<Identity, Found>();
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
      drifts.push({ drift: "left over", identity, found: object });
  }
  return drifts;
}

/**
 * Selects the found objects that weft may change: those that are wanted, and leftovers that carry weft's mark. A link
 * that another program created under the name of a wanted link is left out, with everything on it.
 */
export async function manageableObjects(
  desired: Pick<WantedObjects, "get">,
  found: readonly Found[],
): Promise<readonly KernelObject[]> {
  const foreign = foreignLinks(desired, found);
  const ifManageable = ({ object, marked }: Found): readonly KernelObject[] => {
    // An address on such a link is not weft's, even if weft wants the same address on its own link.
    if (foreign.size > 0 && !marked && containersOf(object).some((one) => foreign.has(one))) return [];
    const identity = identityOf(object);
    const { object: wanted, givenUp = false } = desired.get(identity) ?? {};
    if (wanted === undefined || wanted.kind === "held")
      return marked && !isElementOfForeignSet(desired, object) ? [object] : [];
    if (foreign.has(identity)) return [];
    if (comparePlanned(wanted, object) === "none") return [wanted];
    return givenUp && !marked ? [] : [object];
  };
  const objects: KernelObject[] = [];
  for await (const slice of inSlices(found)) objects.push(...slice.flatMap(ifManageable));
  return objects;
}

/**
 * Whether the object is an element of a set that somebody else added to weft's table, for the chain that weft keeps for
 * users.
 */
function isElementOfForeignSet(desired: Pick<WantedObjects, "get">, object: KernelObject): boolean {
  if (object.kind !== "nft-element") return false;
  const table = desired.get(tableIdentity(object.netns, object.family, object.table))?.object;
  return table?.kind === "nft-table" && table.definition.sets[object.set] === undefined;
}

/**
 * Returns the links that another program created under the name of a link that weft should create. weft does not change
 * them. Creating weft's own link then fails with an error that names the conflict.
 */
function foreignLinks(desired: Pick<WantedObjects, "get">, found: readonly Found[]): ReadonlySet<Identity> {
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
 * Returns the query that reads everything about `wants`. Namespaces that only `wants` needs, and `desired` does not, are
 * given up.
 */
export function queryFor(
  wants: WantedObjects,
  desired: WantedObjects = wants,
): Pick<KernelQuery, "namespaces" | "lookUp" | "givenUp"> {
  const namespaces = namespacesOf(wants);
  const query = { namespaces, lookUp: objectsToLookUp(wants) };
  if (wants === desired) return query;
  const wanted = new Set(namespacesOf(desired));
  return { ...query, givenUp: new Set(namespaces.filter((netns) => !wanted.has(netns))) };
}

/** Returns the namespaces to read: the host's, and all that contain wanted objects. */
function namespacesOf(desired: WantedObjects): readonly NetnsRef[] {
  const namespaces = new Set<NetnsRef>([hostNetns]);
  for (const { object } of kernelObjects(desired)) if (object.kind !== "file") namespaces.add(object.netns);
  return [...namespaces];
}

/** Returns the wanted objects that must be read one by one, because the kernel has no dump of them. */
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
    if (object !== undefined && object.kind !== "held") yield { identity, object };
  }
}
