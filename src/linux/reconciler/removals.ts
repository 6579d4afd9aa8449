import { deepEqual, type Events, messageOf, throwAll, WeftError } from "../../core/index.ts";
import {
  type Effect,
  type Identity,
  identityOf,
  type Kernel,
  type KernelObject,
  netnsIdentityOf,
  type Operation,
  type OpResult,
  parentsOf,
} from "../kernel/index.ts";
import type { Desired, Proposal } from "./desired.ts";
import { deletionRankOfObject, type ReconcileStep } from "./diff.ts";
import { runEffects } from "./executor.ts";
import { allIdentitiesOf, type PlannedObject } from "./object.ts";
import type { StateCache } from "./state-cache.ts";

/** Reports a failure or side effect that the reconciler doesn't return to a caller. */
export type ReconcilerEvent =
  | { readonly event: "verdicts-invalidated" }
  | { readonly event: "tuning-skipped"; readonly what: string; readonly error: unknown }
  | { readonly event: "effect-failed"; readonly effect: Effect; readonly error: unknown }
  | { readonly event: "removal-failed"; readonly errors: readonly unknown[] };

export interface Applied {
  /**
   * Resolves once the change's deletions have completed in the kernel, and rejects if any failed. Failures
   * are also emitted as events, so callers may ignore this promise.
   */
  readonly removed: Promise<void>;
}

/** Effects to run once an object is removed, keyed by its identity. */
type EffectsAfterRemoval = ReadonlyMap<
  Identity,
  { readonly object: PlannedObject; readonly effects: readonly Effect[] }
>;

/**
 * Collects the cleanup effects of the objects that a proposal removes. Must be called before the proposal is
 * accepted.
 */
export function effectsAfterRemoval(
  { entries }: Proposal,
  desired: Desired,
  cache: StateCache,
): EffectsAfterRemoval {
  const after = new Map<Identity, { object: PlannedObject; effects: readonly Effect[] }>();
  for (const [identity, next] of entries) {
    const previous = desired.get(identity);
    const object = cache.get(identity);
    // Do the cheap checks first, since `effectsWhenGone` iterates over all owners of a shared table.
    if (previous === undefined || object === undefined || next?.object === previous.object) continue;
    const effects = previous.effectsWhenGone;
    if (effects.length > 0) after.set(identity, { object, effects });
  }
  return after;
}

/** A kernel object that is no longer in use and is queued for background deletion. */
interface Removal {
  readonly object: KernelObject;
  readonly identity: Identity;
  readonly done: (error: unknown) => void;
}

/**
 * Deletes kernel objects in the background, then runs their removal effects.
 *
 * Deletions are batched into rounds, because the kernel takes as long to delete one link as twenty. Objects
 * queued during a round go into the next one.
 */
export class Removals {
  readonly #kernel: Kernel;
  readonly #cache: StateCache;
  readonly #events: Events<ReconcilerEvent>;
  /** Removals whose deletions or effects are still in progress. */
  readonly #running = new Set<Promise<unknown>>();
  /** Maps each object awaiting deletion to a promise that resolves when the attempt finishes. */
  readonly #pending = new Map<Identity, Promise<unknown>>();
  #queue: Removal[] = [];
  #round: Promise<void> | undefined;

  constructor(kernel: Kernel, cache: StateCache, events: Events<ReconcilerEvent>) {
    this.#kernel = kernel;
    this.#cache = cache;
    this.#events = events;
  }

  /**
   * Runs `effects`, then starts `deletions` in the background and drops them from the cache. Each cleanup
   * effect in `after` runs once its object is gone. `errors` are earlier failures of the same change, which
   * are reported through `removed`.
   */
  async start(
    deletions: readonly ReconcileStep[],
    after: EffectsAfterRemoval,
    { effects = [], errors = [] }: { effects?: readonly Effect[]; errors?: readonly unknown[] } = {},
  ): Promise<Applied> {
    const isGone = ([identity, { object }]: [Identity, { readonly object: PlannedObject }]) =>
      !deepEqual(this.#cache.get(identity), object);
    await this.runEffects([...effects, ...[...after].filter(isGone).flatMap(([, one]) => one.effects)]);
    const waiting = [...after].filter((one) => !isGone(one));
    for (const { identity } of deletions) this.#cache.remove(identity);
    const removed = this.#remove(
      deletions,
      errors,
      waiting.filter(isGone).flatMap(([, one]) => one.effects),
    );
    // The caller gets the error through `removed`.
    const settled: Promise<unknown> = removed.catch(() => {}).then(() => this.#running.delete(settled));
    this.#running.add(settled);
    return { removed };
  }

  /** Runs side effects. Failures are emitted as events, because the change itself has succeeded. */
  runEffects(effects: readonly Effect[]): Promise<void> {
    return runEffects(this.#kernel, effects, (effect, error) =>
      this.#events.emit({ event: "effect-failed", effect, error }),
    );
  }

  /** Resolves when all removals and their effects have finished. */
  async idle(): Promise<void> {
    await this.allDeleted();
    await Promise.all(this.#running);
  }

  /** Waits for any pending deletions of `identities`. Returns undefined if there are none. */
  waitFor(identities: Iterable<Identity>): Promise<unknown> | undefined {
    if (this.#pending.size === 0) return undefined;
    const waits = new Set<Promise<unknown>>();
    for (const identity of identities) {
      const pending = this.#pending.get(identity);
      if (pending !== undefined) waits.add(pending);
    }
    return waits.size === 0 ? undefined : Promise.all(waits);
  }

  /** Resolves when no deletions are pending. Effects may still be running. */
  async allDeleted(): Promise<void> {
    while (this.#round !== undefined) await this.#round;
  }

  async #remove(
    deletions: readonly ReconcileStep[],
    earlier: readonly unknown[],
    effects: readonly Effect[],
  ): Promise<void> {
    const objects = deletions.flatMap(({ object }) => (object.kind === "resource" ? [] : [object]));
    const errors = [...earlier, ...(await this.#delete(objects))];
    await this.runEffects(effects);
    if (errors.length > 0) this.#events.emit({ event: "removal-failed", errors });
    throwAll("remove", errors);
  }

  /** Queues the objects for the next deletion round and resolves with any errors. */
  async #delete(objects: readonly KernelObject[]): Promise<unknown[]> {
    if (objects.length === 0) return [];
    const errors: unknown[] = [];
    const waits = objects.map((object) => {
      const identities = allIdentitiesOf(object);
      const gone = new Promise<void>((resolve) => {
        this.#queue.push({
          object,
          identity: identityOf(object),
          done: (error) => {
            if (error !== undefined) errors.push(error);
            for (const one of identities) if (this.#pending.get(one) === gone) this.#pending.delete(one);
            resolve();
          },
        });
      });
      for (const one of identities) this.#pending.set(one, gone);
      return gone;
    });
    this.#round ??= this.#runRounds();
    await Promise.all(waits);
    return errors;
  }

  async #runRounds(): Promise<void> {
    // Batch all removals from the same event loop iteration into one round.
    await new Promise<void>((resolve) => setImmediate(resolve));
    while (this.#queue.length > 0) {
      const round = this.#queue.sort(
        (a, b) => deletionRankOfObject(b.object) - deletionRankOfObject(a.object),
      );
      this.#queue = [];
      await this.#runRound(round);
    }
    this.#round = undefined;
  }

  async #runRound(round: readonly Removal[]): Promise<void> {
    let rest = round;
    while (rest.length > 0) {
      const operations = rest.map(({ object }): Operation => ({ op: "delete", object }));
      const outcomes = await this.#apply(operations);
      const failed = rest.filter((_removal, i) => outcomes[i] !== "skipped" && outcomes[i] !== undefined);
      const next: Removal[] = [];
      for (const [i, removal] of rest.entries()) {
        const kept = failed.find(({ object }) => blocks(object, removal.object));
        if (outcomes[i] !== "skipped") removal.done(outcomes[i]);
        else if (kept !== undefined) removal.done(blockedError(removal, kept));
        else next.push(removal);
      }
      if (next.length === rest.length) {
        for (const removal of next) removal.done(new Error(`the kernel did not delete ${removal.identity}`));
        return;
      }
      rest = next;
    }
  }

  async #apply(operations: readonly Operation[]): Promise<readonly (OpResult | Error)[]> {
    try {
      return await this.#kernel.apply(operations);
    } catch (error) {
      const failure = error instanceof Error ? error : new Error(messageOf(error));
      return operations.map((_operation, i) => (i === 0 ? failure : "skipped"));
    }
  }
}

/**
 * Whether a namespace must be kept because `failed` could not be removed from it. Deleting the namespace
 * would destroy a link that was moved into it. If a container runtime created the namespace, weft would lose
 * track of the object.
 */
function blocks(failed: KernelObject, namespace: KernelObject): boolean {
  if (namespace.kind !== "netns" || failed.kind === "file") return false;
  const isMoved = failed.kind === "link" && failed.spec.type === "moved";
  const isInside = parentsOf(failed).includes(netnsIdentityOf(namespace.netns));
  return isInside && (isMoved || namespace.from !== undefined);
}

function blockedError({ identity }: Removal, kept: Removal): WeftError {
  return new WeftError(
    "TEARDOWN",
    `${identity} was kept because it contains ${kept.identity}, which could not be removed`,
  );
}
