import { deepEqual } from "../../core/index.ts";
import {
  type Effect,
  type FoundObject,
  type Identity,
  identityOf,
  type KernelObject,
} from "../kernel/index.ts";
import type { Changes, Desired } from "./desired.ts";
import type { WantedObjects } from "./drift.ts";
import { identityOfPlanned, type PlannedObject, type Wanted } from "./object.ts";
import type { StateCache } from "./state-cache.ts";

/** Extends the desired state with objects from interrupted removals, so one kernel read covers both. */
export function withInterrupted(desired: WantedObjects, interrupted: readonly Changes[]): WantedObjects {
  if (interrupted.length === 0) return desired;
  const remains = new Map<Identity, { readonly object: PlannedObject; readonly abandoned: true }>();
  for (const { object } of wantedIn(interrupted)) {
    const identity = identityOfPlanned(object);
    if (desired.get(identity) === undefined) remains.set(identity, { object, abandoned: true });
  }
  return {
    get: (identity) => desired.get(identity) ?? remains.get(identity),
    // List desired objects first. If a namespace is mounted at two paths, only the first path is read.
    identities: () => [...desired.identities(), ...remains.keys()],
  };
}

/**
 * Prepares to resume interrupted removals by putting their remaining objects back in the desired state, where
 * the normal teardown will find them. Returns the cleanup effects of objects that are already gone.
 */
export function adoptRemainingObjects(
  desired: Desired,
  cache: StateCache,
  interrupted: readonly Changes[],
  found: readonly FoundObject[],
): readonly Effect[] {
  const effects: Effect[] = [];
  const nothing = interrupted.flatMap((changes) => [...changes.keys()].map((owner) => [owner, []] as const));
  desired.accept(desired.propose(new Map(nothing)));
  for (const [owner, wanted] of interrupted.flatMap((changes) => [...changes])) {
    const remaining: Wanted[] = [];
    for (const one of wanted) {
      const identity = identityOfPlanned(one.object);
      const successor = desired.get(identity)?.object;
      const isReplaced = successor !== undefined && !deepEqual(successor, one.object);
      if (isReplaced && isMovedLink(one.object, successor, found)) cache.add(one.object);
      if (isReplaced || cache.get(identity) === undefined) effects.push(...(one.effectsWhenGone ?? []));
      else remaining.push(one);
    }
    desired.accept(desired.propose(new Map([[owner, remaining]])));
  }
  return effects;
}

/**
 * Whether `object` is an old link that was moved into a sandbox and still holds the name that `successor`
 * needs. Moved links have no ownership mark, so the two are compared by MAC address.
 */
function isMovedLink(
  object: PlannedObject,
  successor: PlannedObject,
  found: readonly FoundObject[],
): boolean {
  if (object.kind !== "link" || object.spec.type !== "moved" || successor.kind !== "link") return false;
  const link = found.find((one) => identityOf(one.object) === identityOf(object))?.object;
  return (
    link?.kind === "link" && link.mac !== undefined && link.mac === object.mac && link.mac !== successor.mac
  );
}

function* wantedIn(interrupted: readonly Changes[]): Generator<Wanted & { readonly object: KernelObject }> {
  for (const changes of interrupted)
    for (const wanted of changes.values())
      for (const { object, ...effects } of wanted)
        if (object.kind !== "resource") yield { object, ...effects };
}
