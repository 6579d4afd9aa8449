import { WeftError } from "../../core/index.ts";
import {
  type Effect,
  type Identity,
  isKernelError,
  type Kernel,
  type KernelError,
  type KernelObject,
  type Operation,
  type OpResult,
} from "../kernel/index.ts";
import type { ReconcileStep } from "./diff.ts";
import {
  handlerOf,
  identityOfPlanned,
  parentsOfPlanned,
  peerIdentitiesOfPlanned,
  type ResourceHandlers,
  type ResourceObject,
} from "./object.ts";
import type { StateCache } from "./state-cache.ts";

export interface StepFailure {
  readonly step: ReconcileStep;
  readonly error: unknown;
}

export interface RunResult {
  /** Failures in step order. Omits steps that failed only because their parent could not be created. */
  readonly failures: readonly StepFailure[];
  /** Effects of the steps that succeeded. */
  readonly effects: readonly Effect[];
  /** Whether a whole kernel request failed, making it unknown which of its steps were applied. */
  readonly outcomeUnknown: boolean;
}

/** Whether a run stops at the first failure or continues with the other steps. */
export type OnFailure = "stop" | "continue";

interface BatchResult {
  readonly done: readonly ReconcileStep[];
  readonly failed: readonly StepFailure[];
  /** Steps that were not attempted, or were rolled back because the kernel rejected another step. */
  readonly skipped: readonly ReconcileStep[];
  readonly outcomeUnknown?: boolean;
}

/** Decides whether a step that the kernel rejected counts as done anyway. */
type TrySkip = (step: ReconcileStep, error: KernelError) => boolean;

const nothingDone: BatchResult = { done: [], failed: [], skipped: [] };

/** Executes steps in order and records the results in the state cache. */
export class Executor {
  readonly #kernel: Kernel;
  readonly #handlers: ResourceHandlers;
  readonly #cache: StateCache;
  readonly #trySkip: TrySkip;

  constructor(kernel: Kernel, handlers: ResourceHandlers, cache: StateCache, trySkip: TrySkip) {
    this.#kernel = kernel;
    this.#handlers = handlers;
    this.#cache = cache;
    this.#trySkip = trySkip;
  }

  /**
   * Runs the steps, batching consecutive kernel operations. In-process resources are acquired concurrently if
   * their handler sets {@link ResourceHandler.concurrent}.
   */
  async run(steps: readonly ReconcileStep[], onFailure: OnFailure): Promise<RunResult> {
    const failures: StepFailure[] = [];
    const effects: Effect[] = [];
    const missing = new Set<Identity>();
    let outcomeUnknown = false;
    let singleSteps = 0;
    let rest = steps;
    let at = 0;
    while (at < rest.length && (onFailure === "continue" || failures.length === 0)) {
      const batch = rest.slice(at, singleSteps > 0 ? at + 1 : this.#batchEnd(rest, at));
      const result = await this.#batch(batch);
      at += batch.length;
      outcomeUnknown ||= result.outcomeUnknown === true;
      for (const step of result.done) if (step.step !== "delete") effects.push(...step.effects);
      singleSteps = Math.max(0, singleSteps - batch.length);
      if (onFailure === "continue" && result.outcomeUnknown && batch.length > 1) {
        // We cannot tell which step caused the failure, so retry the steps one at a time.
        const retries = batch.filter((step) => !result.done.includes(step));
        singleSteps = retries.length;
        rest = [...retries, ...rest.slice(at)];
        at = 0;
        continue;
      }
      failures.push(...result.failed);
      if (result.skipped.length + result.failed.length === 0) continue;
      rest = [...result.skipped, ...rest.slice(at)];
      at = 0;
      if (result.failed.length > 0) rest = this.#withoutDependents(rest, result.failed, missing);
    }
    return { failures, effects, outcomeUnknown };
  }

  /**
   * Returns the end index of the batch starting at `at`. A batch is either a single in-process resource, or a
   * run of kernel steps optionally preceded by resources that can be acquired concurrently.
   */
  #batchEnd(steps: readonly ReconcileStep[], at: number): number {
    let end = at;
    const rank = this.#concurrentRank(steps[at]);
    if (rank !== undefined) while (this.#concurrentRank(steps[end]) === rank) end++;
    for (let step = steps[end]; step !== undefined && step.object.kind !== "resource"; step = steps[end])
      end++;
    return Math.max(at + 1, end);
  }

  /** Returns the step's rank if it acquires an in-process resource and can run concurrently. */
  #concurrentRank(step: ReconcileStep | undefined): number | undefined {
    if (step?.step !== "create" || step.object.kind !== "resource") return undefined;
    const handler = this.#handlers.get(step.object.type);
    return handler?.concurrent === true ? handler.rank : undefined;
  }

  async #batch(batch: readonly ReconcileStep[]): Promise<BatchResult> {
    const forKernel = batch.filter(({ object }) => object.kind !== "resource");
    if (forKernel.length === batch.length) return this.#kernelBatch(batch);
    const acquiring = batch.flatMap((step) =>
      step.object.kind === "resource" ? [this.#runResourceStep(step, step.object)] : [],
    );
    const kernel = forKernel.length === 0 ? nothingDone : await this.#afterFirstWait(acquiring, forKernel);
    const resources = await Promise.all(acquiring);
    return {
      done: [...resources.flatMap(({ done }) => done), ...kernel.done],
      failed: [...resources.flatMap(({ failed }) => failed), ...kernel.failed],
      skipped: kernel.skipped,
      outcomeUnknown: kernel.outcomeUnknown === true,
    };
  }

  /**
   * Sends a kernel batch while in-process resources are being acquired. The batch is skipped if an
   * acquisition has already failed.
   */
  async #afterFirstWait(
    acquiring: readonly Promise<BatchResult>[],
    batch: readonly ReconcileStep[],
  ): Promise<BatchResult> {
    let failed = false;
    for (const one of acquiring) void one.then((result) => (failed ||= result.failed.length > 0));
    // Netlink calls block this thread, so yield once to let the pending `acquire` calls start their I/O
    // first.
    await new Promise<void>((resolve) => setImmediate(resolve));
    return failed ? { ...nothingDone, skipped: batch } : this.#kernelBatch(batch);
  }

  async #runResourceStep(step: ReconcileStep, object: ResourceObject): Promise<BatchResult> {
    try {
      const handler = handlerOf(this.#handlers, object);
      if (step.step === "delete") await handler.release(object);
      else if (step.step === "create") await handler.acquire(object);
      else await this.#changeResource(object, step.previous);
    } catch (error) {
      return { done: [], failed: [{ step, error }], skipped: [] };
    }
    this.#recordResult(step);
    return { done: [step], failed: [], skipped: [] };
  }

  async #changeResource(object: ResourceObject, previous: ReconcileStep["object"]): Promise<void> {
    const handler = handlerOf(this.#handlers, object);
    if (previous.kind !== "resource") return;
    if (handler.change !== undefined) return handler.change(object, previous);
    await handler.release(previous);
    this.#cache.remove(identityOfPlanned(previous)); // if acquire() fails, the resource is gone
    await handler.acquire(object);
  }

  async #kernelBatch(batch: readonly ReconcileStep[]): Promise<BatchResult> {
    const [first] = batch;
    if (first === undefined) return nothingDone;
    let outcomes: Awaited<ReturnType<Kernel["apply"]>>;
    try {
      outcomes = await this.#kernel.apply(batch.map(operationOf));
    } catch (error) {
      return { done: [], failed: [{ step: first, error }], skipped: batch.slice(1), outcomeUnknown: true };
    }
    if (outcomes.every((outcome) => outcome === undefined)) {
      for (const step of batch) this.#recordResult(step);
      return { ...nothingDone, done: batch };
    }
    const done: ReconcileStep[] = [];
    const failed: StepFailure[] = [];
    const skipped: ReconcileStep[] = [];
    const rejected = new Set(
      batch.filter((_step, i) => isRejected(outcomes[i])).map(({ identity }) => identity),
    );
    for (const [i, step] of batch.entries()) {
      const outcome = outcomes[i];
      // If the step's parent was rejected in the same batch, the step may succeed on retry.
      const depends = parentsOfPlanned(step.object).some((one) => rejected.has(one));
      if (outcome === "skipped" || (isRejected(outcome) && depends)) {
        skipped.push(step);
      } else if (outcome === undefined || isNothingToRestore(step, outcome) || this.#trySkip(step, outcome)) {
        this.#recordResult(step);
        done.push(step);
      } else {
        failed.push({ step, error: outcome });
      }
    }
    if (done.length + failed.length > 0) return { done, failed, skipped };
    const error = new WeftError("INTERNAL", `the kernel skipped ${first.step} of ${first.identity}`);
    return { done, failed: [{ step: first, error }], skipped: skipped.slice(1) };
  }

  #recordResult(step: ReconcileStep): void {
    if (step.step === "delete") {
      this.#cache.remove(step.identity);
      return;
    }
    // Changing a table clears its elements.
    if (step.object.kind === "nft-table") this.#cache.remove(step.identity);
    this.#cache.add(step.object);
  }

  /** Filters out creations and changes whose parent could not be created, since they would also fail. */
  #withoutDependents(
    rest: readonly ReconcileStep[],
    failed: readonly StepFailure[],
    missing: Set<Identity>,
  ): readonly ReconcileStep[] {
    const markMissing = (step: ReconcileStep) => {
      if (step.step === "create")
        for (const one of [step.identity, ...peerIdentitiesOfPlanned(step.object)]) missing.add(one);
    };
    for (const { step } of failed) markMissing(step);
    return rest.filter((step) => {
      const depends = parentsOfPlanned(step.object).some((one) => missing.has(one));
      if (depends) markMissing(step);
      return !depends || step.step === "delete";
    });
  }
}

function isRejected(outcome: OpResult): outcome is KernelError {
  return outcome !== undefined && outcome !== "skipped";
}

function isNothingToRestore(step: ReconcileStep, error: unknown): boolean {
  return step.step === "change" && step.restores === true && isKernelError(error, "ENOENT", "ENODEV");
}

function operationOf(step: ReconcileStep): Operation {
  const object = step.object as KernelObject; // steps on resources never reach this function
  return step.step === "change"
    ? { op: "change", object, previous: step.previous as KernelObject } // the previous value is also a kernel object
    : { op: step.step, object };
}

/** Runs all effects in a single kernel call and invokes `onError` for each failure. */
export async function runEffects(
  kernel: Kernel,
  effects: readonly Effect[],
  onError: (effect: Effect, error: unknown) => void,
): Promise<void> {
  if (effects.length === 0) return;
  let outcomes: readonly unknown[];
  try {
    outcomes = await kernel.run(effects);
  } catch (error) {
    outcomes = effects.map(() => error);
  }
  for (const [i, effect] of effects.entries()) {
    const error = outcomes[i];
    // If the link has since been deleted, the effect is no longer needed.
    if (error !== undefined && !isKernelError(error, "ENODEV", "ENOENT")) onError(effect, error);
  }
}
