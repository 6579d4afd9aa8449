import { Events, KeyedLock, messageOf, throwAll, WeftError } from "../core/index.ts";
import {
  type Effect,
  hostNetns,
  type Identity,
  isHostRule,
  type Kernel,
  type KernelQuery,
} from "../kernel/index.ts";
import { Belief } from "./belief.ts";
import { type Changes, Desired, type Proposal } from "./desired.ts";
import {
  diff,
  type Ranks,
  ranksWith,
  type Step,
  type StepList,
  type WantedOf,
  withdrawnFromRank,
} from "./diff.ts";
import { type Drift, driftOf, manageableObjects, queryFor, withHandedOver } from "./drift.ts";
import { Executor, type Failure, type OnFailure, type RunResult } from "./executor.ts";
import { FormerValues } from "./former-values.ts";
import { wantRemainingObjects, withInterrupted } from "./interrupted-removals.ts";
import type { Journal } from "./journal.ts";
import {
  allIdentitiesOf,
  comparePlanned,
  containersOfPlanned,
  type HeldHandler,
  type HeldHandlers,
  handlerOf,
  identityOfPlanned,
  type OwnerId,
  providesOf,
} from "./object.ts";
import { type Applied, effectsAfterRemoval, type ReconcilerEvent, Removals } from "./removals.ts";

/** The parts that a {@link Reconciler} is built from. */
export interface ReconcilerInit {
  readonly kernel: Kernel;
  readonly journal: Journal;
  /** One handler for each type of held object; see object.ts. */
  readonly held: readonly HeldHandler[];
  /** The folder of the namespaces that weft creates. Everything in it belongs to weft. */
  readonly netnsFolder?: string;
  /** The folder of the sandboxes' files. Everything in it belongs to weft. */
  readonly fileFolder?: string;
  /**
   * Returns what has to change together with `changes`, because it follows from all records and not from one. It is called for each
   * change, when the earlier ones are done.
   */
  readonly consequences?: (changes: Changes) => Changes;
}

/** Options of {@link Reconciler.sync}. */
export interface SyncOptions {
  /**
   * Owners whose effects run even if their objects already exist. A crash may have come between the change and its
   * effects.
   */
  readonly repeatEffectsOf?: ReadonlySet<OwnerId>;
  /**
   * Removals that a crash or an error interrupted: the former objects of owners that want nothing any more. Those that
   * still exist are removed as by {@link Reconciler.takeDown}. None is created again.
   */
  readonly interrupted?: readonly Changes[];
}

/** The result of {@link Reconciler.sync}. */
export interface Synced extends Applied {
  readonly failures: readonly Failure[];
  /**
   * Wanted objects that are still missing or different. `failures` lacks those whose container failed. Also all unwanted
   * objects, if some of them could not be removed.
   */
  readonly unrepaired: readonly Identity[];
  /** The results of the interrupted removals, in the order of {@link SyncOptions.interrupted}. */
  readonly takenDown: readonly Applied[];
}

/** The result of a run, with the deletions that remain for the background. */
interface Run extends RunResult {
  readonly background: readonly Step[];
}

/**
 * Makes the objects on the host match what their owners want. It is the only part of weft that changes the host's
 * network. Changes are made one after another. Rules and names of removed objects are withdrawn at once, and the rest
 * is removed in the background.
 */
export class Reconciler {
  readonly events = new Events<ReconcilerEvent>();
  readonly #kernel: Kernel;
  readonly #handlers: HeldHandlers;
  readonly #ranks: Ranks;
  readonly #folders: Pick<KernelQuery, "netnsFolder" | "fileFolder">;
  readonly #consequences: ReconcilerInit["consequences"];
  readonly #desired = new Desired();
  readonly #belief = new Belief();
  readonly #formerValues: FormerValues;
  readonly #executor: Executor;
  readonly #removals: Removals;
  readonly #lock = new KeyedLock();

  constructor({ kernel, journal, held, netnsFolder, fileFolder, consequences }: ReconcilerInit) {
    this.#consequences = consequences;
    this.#kernel = kernel;
    this.#handlers = new Map(held.map((handler) => [handler.type, handler]));
    this.#ranks = ranksWith(this.#handlers);
    this.#folders = { netnsFolder, fileFolder };
    this.#formerValues = new FormerValues({ kernel, journal, desired: this.#desired, belief: this.#belief });
    this.#executor = new Executor(kernel, this.#handlers, this.#belief);
    this.#removals = new Removals(kernel, this.#belief, this.events);
  }

  /** The wanted objects and their owners, for reading. */
  get desired(): Pick<Desired, "get" | "wantedBy" | "owners" | "identities"> {
    return this.#desired;
  }

  /** The objects that exist, as far as the reconciler knows: weft's kernel objects and all held objects. */
  get belief(): Pick<Belief, "get" | "identities"> {
    return this.#belief;
  }

  /**
   * Changes what some owners want, and changes the host accordingly. If a step fails, undoes the whole change and
   * throws the error of the step. Throws TEARDOWN if undoing the change fails too. Throws OBJECT_CONFLICT, before it
   * changes anything, when two owners want different values of one object.
   */
  change(changes: Changes): Promise<Applied> {
    return this.#locked(async () => {
      const proposal = this.#propose(changes);
      await this.#formerValues.refresh(givenUpBy(proposal));
      const after = effectsAfterRemoval(proposal, this.#desired, this.#belief);
      const steps = await this.#prepare(this.#diffOf(proposal));
      const undo = this.#desired.accept(proposal);
      const run = await this.#run(steps, "stop");
      const [failure] = run.failures;
      if (failure !== undefined) {
        const errors = await this.#rollBack(undo, steps, run.outcomeUnknown);
        throw errors.length === 0 ? failure.error : rollbackFailed(failure.error, errors);
      }
      return this.#removals.start(run.background, after, run);
    });
  }

  /**
   * Like {@link change}, but for removals: continues after a failure, because the owners have already been deleted.
   * {@link Applied.removed} reports all failures.
   */
  takeDown(changes: Changes): Promise<Applied> {
    return this.#locked(() => this.#takeDown(changes));
  }

  /** Returns the steps that {@link change} would run now, without running them. */
  plan(changes: Changes): Promise<readonly Step[]> {
    return this.#locked(async () => {
      const { deletions, creations } = this.#diffOf(this.#desired.propose(changes));
      return [...deletions.map((step) => this.#formerValues.restoreInstead(step)), ...creations];
    });
  }

  /**
   * Changes what some owners want, but not the host. A start does this before its {@link sync}. Throws OBJECT_CONFLICT.
   */
  stage(changes: Changes): void {
    this.#desired.accept(this.#desired.propose(changes));
  }

  /**
   * Like {@link stage}, but waits for the changes that are running or queued, and calls `changes` after them. Before
   * that, the records may not match what the owners want.
   */
  stageAfterPending(changes: () => Changes): Promise<void> {
    return this.#locked(async () => this.stage(changes()));
  }

  /**
   * Reads the host and makes all objects match what their owners want. Objects that already match are not touched.
   * Objects that carry weft's mark and that no owner wants are removed. Continues after failures and returns them.
   * `removed` rejects when a leftover could not be removed.
   */
  sync({ repeatEffectsOf = new Set(), interrupted = [] }: SyncOptions = {}): Promise<Synced> {
    return this.#locked(async () => {
      await this.#removals.runEffects(await this.#observe(interrupted));
      const takenDown: Applied[] = [];
      // Leftovers are removed first, because they may block new objects.
      for (const changes of interrupted) {
        const nothing = new Map([...changes.keys()].map((owner) => [owner, []]));
        takenDown.push(await this.#takeDown(nothing).catch(failedTakeDown));
      }
      for (const object of this.#formerValues.unwanted()) this.#belief.add(object);
      const wantedOf = (one: Identity) => this.#desired.get(one);
      const unwanted = [...this.#belief.identities()].filter((one) => wantedOf(one) === undefined);
      const identities = [...this.#desired.identities(), ...unwanted];
      const steps = await this.#prepare(this.#diff(identities, wantedOf));
      const { failures, effects, background, outcomeUnknown } = await this.#run(steps, "continue");
      if (!outcomeUnknown) await this.#formerValues.forgetUnwritten(identitiesOfSteps(steps.creations));
      const repeated = [...repeatEffectsOf].flatMap((owner) => this.#desired.wantedBy(owner));
      const { removed } = await this.#removals.start(background, new Map(), {
        effects: [...new Set([...effects, ...repeated.flatMap((one) => one.effects ?? [])])],
      });
      // The errors themselves are reported by an event and by `removed`.
      const leftovers = await removed.then(
        () => [],
        () => [...identitiesOfSteps(background), ...steps.implied].filter((one) => !wantedOf(one)),
      );
      return { failures, unrepaired: [...this.#unrepaired(), ...leftovers], removed, takenDown };
    });
  }

  /**
   * Like {@link sync}, but only for the nftables rules in the host's namespace, so its cost does not depend on the
   * number of sandboxes. Returns the differences that were repaired. Throws KernelError when the rules cannot be read.
   */
  syncRules(): Promise<{ readonly repaired: readonly Drift[]; readonly failures: readonly Failure[] }> {
    return this.#locked(async () => {
      await this.#removals.allDeleted();
      const found = await this.#kernel.read({ namespaces: [hostNetns], lookUp: [], only: "rules" });
      this.#belief.replaceKernelObjects(await manageableObjects(this.#desired, found), isHostRule);
      const all = new Set([...this.#desired.identities(), ...this.#belief.identities()]);
      const identities = [...all].filter((one) => {
        const object = this.#desired.get(one)?.object ?? this.#belief.get(one);
        return object !== undefined && isHostRule(object);
      });
      const wantedOf = (one: Identity) => this.#desired.get(one);
      const drifts = await driftOf({ get: wantedOf, identities: () => identities }, found);
      const { deletions, creations } = diff(identities, wantedOf, this.#belief, this.#ranks);
      const { failures, effects } = await this.#executor.run([...deletions, ...creations], "continue");
      await this.#removals.runEffects(effects);
      const left = new Set([...failures.map(({ step }) => step.identity), ...this.#unrepaired()]);
      return { repaired: drifts.filter(({ identity }) => !left.has(identity)), failures };
    });
  }

  /**
   * Returns the differences between the host and the wanted objects. Held objects are left out, because they cannot be
   * read.
   */
  drift(): Promise<readonly Drift[]> {
    return this.#locked(async () => {
      await this.#removals.allDeleted();
      const found = await this.#kernel.read({ ...this.#folders, ...queryFor(this.#desired) });
      return driftOf(this.#desired, withHandedOver(this.#desired, found));
    });
  }

  /** Runs effects that belong to no object, while changes go on. Failures are reported as events. */
  runEffects(effects: readonly Effect[]): Promise<void> {
    return this.#removals.runEffects(effects);
  }

  /** Resolves when all background removals have ended. */
  idle(): Promise<void> {
    return this.#removals.idle();
  }

  /** Releases all held objects and closes the kernel's sockets. Kernel objects stay. */
  async close(): Promise<void> {
    await this.#locked(async () => {
      await this.idle();
      const objects = [...this.#belief.identities()].map((one) => this.#belief.get(one));
      const held = objects.filter((one) => one?.kind === "held");
      const errors: unknown[] = [];
      for (const object of held.sort((a, b) => this.#ranks.deletion(b) - this.#ranks.deletion(a))) {
        await handlerOf(this.#handlers, object)
          .release(object)
          .catch((error: unknown) => errors.push(error));
        this.#belief.remove(identityOfPlanned(object));
      }
      this.#kernel.close();
      throwAll("close", errors);
    });
  }

  #locked<T>(task: () => Promise<T>): Promise<T> {
    return this.#lock.run("host", task);
  }

  #propose(changes: Changes): Proposal {
    const more = this.#consequences?.(changes);
    return this.#desired.propose(more?.size ? new Map([...changes, ...more]) : changes);
  }

  #diffOf({ entries }: Proposal): StepList {
    const wantedOf = (one: Identity) =>
      entries.get(one) ?? (entries.has(one) ? undefined : this.#desired.get(one));
    return this.#diff(entries.keys(), wantedOf);
  }

  /**
   * Compares the existing objects with the wanted ones. An IPsec state with which this host sends is created only when
   * an owner begins to want it; see {@link IpsecStateObject.sends}.
   */
  #diff(identities: Iterable<Identity>, wantedOf: WantedOf): StepList {
    const steps = diff(identities, wantedOf, this.#belief, this.#ranks);
    const isLost = ({ step, object, identity }: Step) =>
      step === "create" &&
      object.kind === "ipsec-state" &&
      object.sends === true &&
      this.#desired.get(identity) !== undefined;
    return { ...steps, creations: steps.creations.filter((one) => !isLost(one)) };
  }

  async #takeDown(changes: Changes): Promise<Applied> {
    const proposal = this.#propose(changes);
    await this.#formerValues.refresh(givenUpBy(proposal));
    const after = effectsAfterRemoval(proposal, this.#desired, this.#belief);
    const steps = await this.#prepare(this.#diffOf(proposal));
    this.#desired.accept(proposal);
    const run = await this.#run(steps, "continue");
    if (run.outcomeUnknown) await this.#rereadHost();
    return this.#removals.start(run.background, after, {
      effects: run.effects,
      errors: errorsOf(run.failures),
    });
  }

  /**
   * Makes the host ready for the steps. Waits for background removals that block a creation, and records the values
   * from before weft in the journal. Returns the steps, with deletions replaced by restorations where the journal has
   * such a value.
   */
  async #prepare(steps: StepList): Promise<StepList> {
    await this.#removals.waitFor(identitiesNeeded(steps.creations));
    await this.#formerValues.record(steps.creations);
    return { ...steps, deletions: steps.deletions.map((step) => this.#formerValues.restoreInstead(step)) };
  }

  /** Runs the deletions that cannot wait, and then the creations. Returns the other deletions, for the background. */
  async #run({ deletions, creations }: StepList, onFailure: OnFailure): Promise<Run> {
    const createdIdentities = new Set<Identity>();
    if (deletions.length > 0)
      for (const { object } of creations)
        for (const one of allIdentitiesOf(object)) createdIdentities.add(one);
    const mayWait = ({ step, object, identity }: Step) =>
      step === "delete" &&
      object.kind !== "held" &&
      this.#ranks.deletion(object) < withdrawnFromRank &&
      !this.#formerValues.has(identity) &&
      !allIdentitiesOf(object).some((one) => createdIdentities.has(one));
    // Computed once, because mayWait() reads the journal and the code below removes entries from it.
    const background = new Set(deletions.filter(mayWait));
    const now = deletions.filter((step) => !background.has(step));
    const result = await this.#executor.run([...now, ...creations], onFailure);
    const failed = new Set(result.failures.map(({ step }) => step));
    const stopped = onFailure === "stop" && failed.size > 0;
    // After a stop, #rollBack clears the journal entries.
    if (!stopped) await this.#formerValues.forget(identitiesOfSteps(now.filter((step) => !failed.has(step))));
    return { ...result, background: [...background] };
  }

  /** Undoes a change that failed, and waits until the objects that it created are gone. Returns the errors. */
  async #rollBack(undo: Changes, steps: StepList, outcomeUnknown: boolean): Promise<readonly unknown[]> {
    if (outcomeUnknown) await this.#rereadHost();
    const proposal = this.#desired.propose(undo);
    const after = effectsAfterRemoval(proposal, this.#desired, this.#belief);
    this.#desired.accept(proposal);
    const { failures, background } = await this.#run(await this.#prepare(this.#diffOf(proposal)), "continue");
    const { removed } = await this.#removals.start(background, after, { errors: errorsOf(failures) });
    const errors = await removed.then(
      () => [],
      (error: unknown) => [error],
    );
    // Forget the journaled values of objects that were never written, or that have been restored.
    const journaled = identitiesOfSteps(steps.creations);
    await this.#formerValues.forget(journaled.filter((one) => this.#belief.get(one) === undefined));
    return errors;
  }

  /**
   * Re-reads the kernel. Objects of interrupted removals that still exist are wanted again, so that the normal take-down
   * removes them. Returns the effects that follow the removal of the objects that are gone already.
   */
  async #observe(interrupted: readonly Changes[] = []): Promise<readonly Effect[]> {
    await this.#removals.allDeleted();
    const wants = withInterrupted(this.#desired, interrupted);
    const found = await this.#kernel.read({ ...this.#folders, ...queryFor(wants, this.#desired) });
    this.#belief.replaceKernelObjects(await manageableObjects(wants, withHandedOver(wants, found)));
    await this.#formerValues.forgetGoneLinks(found);
    return wantRemainingObjects(this.#desired, this.#belief, interrupted, found);
  }

  /** Returns the wanted objects that are missing or different, as far as the reconciler knows. */
  #unrepaired(): readonly Identity[] {
    return [...this.#desired.identities()].filter((identity) => {
      const wanted = this.#desired.get(identity)?.object;
      const existing = this.#belief.get(identity);
      if (wanted === undefined || wanted === existing) return false;
      return existing === undefined || comparePlanned(wanted, existing) !== "none";
    });
  }

  /** Reads the host again after a request to the kernel failed with an unknown outcome. */
  async #rereadHost(): Promise<void> {
    await this.#observe().catch(() => {}); // the caller already reports the first error
  }
}

/** Returns the objects that no owner would want any more. */
function givenUpBy({ entries }: Proposal): readonly Identity[] {
  return [...entries].flatMap(([identity, wanted]) => (wanted === undefined ? [identity] : []));
}

/** Returns the identities that a background removal must not be deleting while the steps run. */
function* identitiesNeeded(creations: readonly Step[]): Iterable<Identity> {
  for (const { identity, object } of creations) {
    yield identity;
    yield* providesOf(object);
    yield* containersOfPlanned(object);
  }
}

function errorsOf(failures: readonly Failure[]): readonly unknown[] {
  return failures.map(({ error }) => error);
}

function identitiesOfSteps(steps: readonly Step[]): readonly Identity[] {
  return steps.map(({ identity }) => identity);
}

/** The result of a take-down that failed before its first step. */
function failedTakeDown(error: unknown): Applied {
  const removed = Promise.reject(error);
  removed.catch(() => {}); // avoids an unhandled rejection when nobody awaits it
  return { removed };
}

/**
 * The error for a change that failed and could not be undone completely. The owner must keep its record until the
 * remaining objects are gone.
 */
function rollbackFailed(cause: unknown, errors: readonly unknown[]): WeftError {
  const reasons = errors.map(messageOf).join("; ");
  return new WeftError("TEARDOWN", `${messageOf(cause)}; undoing the change failed: ${reasons}`, { cause });
}
