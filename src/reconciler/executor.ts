import { WeftError } from "../core/index.ts";
import {
  type Effect,
  type Identity,
  isKernelError,
  type Kernel,
  type KernelError,
  type KernelObject,
  type Operation,
  type Outcome,
} from "../kernel/index.ts";
import type { Belief } from "./belief.ts";
import type { Step } from "./diff.ts";
import {
  containersOfPlanned,
  type HeldHandlers,
  type HeldObject,
  handlerOf,
  identityOfPlanned,
  providesOf,
} from "./object.ts";

export interface Failure {
  readonly step: Step;
  readonly error: unknown;
}

export interface RunResult {
  /** Failures in step order. Omits steps that failed only because their parent could not be created. */
  readonly failures: readonly Failure[];
  /** Effects of the steps that succeeded. */
  readonly effects: readonly Effect[];
  /** Whether a whole kernel request failed, making it unknown which of its steps were applied. */
  readonly outcomeUnknown: boolean;
}

/** Whether a run stops at the first failure or continues with the other steps. */
export type OnFailure = "stop" | "continue";

interface BatchResult {
  readonly done: readonly Step[];
  readonly failed: readonly Failure[];
  /** Steps that were not attempted, or were rolled back because the kernel rejected another step. */
  readonly skipped: readonly Step[];
  readonly outcomeUnknown?: boolean;
}

const nothingDone: BatchResult = { done: [], failed: [], skipped: [] };

/** Executes steps in order and records the results in the state cache. */
export class Executor {
  readonly #kernel: Kernel;
  readonly #handlers: HeldHandlers;
  readonly #belief: Belief;

  constructor(kernel: Kernel, handlers: HeldHandlers, belief: Belief) {
    this.#kernel = kernel;
    this.#handlers = handlers;
    this.#belief = belief;
  }

  /**
   * Runs `steps`, batching consecutive kernel operations. {@link HeldHandler.alongside} controls which held
   * objects are acquired concurrently.
   */
  async run(steps: readonly Step[], onFailure: OnFailure): Promise<RunResult> {
    const failures: Failure[] = [];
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
        const again = batch.filter((step) => !result.done.includes(step));
        singleSteps = again.length;
        rest = [...again, ...rest.slice(at)];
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
   * Returns the end index of the batch starting at `at`. A batch extends up to the next held object. It may
   * start with one held object, or several of the same rank that can be acquired concurrently.
   */
  #batchEnd(steps: readonly Step[], at: number): number {
    let end = at;
    const rank = this.#rankAlongside(steps[at]);
    if (rank !== undefined) while (this.#rankAlongside(steps[end]) === rank) end++;
    for (let step = steps[end]; step !== undefined && step.object.kind !== "held"; step = steps[end]) end++;
    return Math.max(at + 1, end);
  }

  /** Returns the step's rank if it acquires a held object concurrently, otherwise undefined. */
  #rankAlongside(step: Step | undefined): number | undefined {
    if (step?.step !== "create" || step.object.kind !== "held") return undefined;
    const handler = this.#handlers.get(step.object.type);
    return handler?.alongside === true ? handler.rank : undefined;
  }

  async #batch(batch: readonly Step[]): Promise<BatchResult> {
    const forKernel = batch.filter(({ object }) => object.kind !== "held");
    if (forKernel.length === batch.length) return this.#kernelBatch(batch);
    const holding = batch.flatMap((step) =>
      step.object.kind === "held" ? [this.#held(step, step.object)] : [],
    );
    const kernel = forKernel.length === 0 ? nothingDone : await this.#afterFirstWait(holding, forKernel);
    const held = await Promise.all(holding);
    return {
      done: [...held.flatMap(({ done }) => done), ...kernel.done],
      failed: [...held.flatMap(({ failed }) => failed), ...kernel.failed],
      skipped: kernel.skipped,
      outcomeUnknown: kernel.outcomeUnknown === true,
    };
  }

  /** Sends a kernel batch once the concurrent acquisitions have started, unless one has already failed. */
  async #afterFirstWait(
    holding: readonly Promise<BatchResult>[],
    batch: readonly Step[],
  ): Promise<BatchResult> {
    let failed = false;
    for (const one of holding) void one.then((result) => (failed ||= result.failed.length > 0));
    // Netlink requests block this thread, so yield to the event loop once to let the acquisitions send their
    // requests first.
    await new Promise<void>((resolve) => setImmediate(resolve));
    return failed ? { ...nothingDone, skipped: batch } : this.#kernelBatch(batch);
  }

  async #held(step: Step, object: HeldObject): Promise<BatchResult> {
    try {
      const handler = handlerOf(this.#handlers, object);
      if (step.step === "delete") await handler.release(object);
      else if (step.step === "create") await handler.acquire(object);
      else await this.#changeHeld(object, step.former);
    } catch (error) {
      return { done: [], failed: [{ step, error }], skipped: [] };
    }
    this.#recordResult(step);
    return { done: [step], failed: [], skipped: [] };
  }

  async #changeHeld(object: HeldObject, former: Step["object"]): Promise<void> {
    const handler = handlerOf(this.#handlers, object);
    if (former.kind !== "held") return;
    if (handler.change !== undefined) return handler.change(object, former);
    await handler.release(former);
    this.#belief.remove(identityOfPlanned(former)); // if acquire() fails, nothing is held
    await handler.acquire(object);
  }

  async #kernelBatch(batch: readonly Step[]): Promise<BatchResult> {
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
    const done: Step[] = [];
    const failed: Failure[] = [];
    const skipped: Step[] = [];
    const refused = new Set(
      batch.filter((_step, i) => isRefusal(outcomes[i])).map(({ identity }) => identity),
    );
    for (const [i, step] of batch.entries()) {
      const outcome = outcomes[i];
      // If the step's parent was rejected in the same batch, the step may succeed on retry.
      const depends = containersOfPlanned(step.object).some((one) => refused.has(one));
      if (outcome === "skipped" || (isRefusal(outcome) && depends)) {
        skipped.push(step);
      } else if (outcome === undefined || isNothingToRestore(step, outcome)) {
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

  #recordResult(step: Step): void {
    if (step.step === "delete") {
      this.#belief.remove(step.identity);
      return;
    }
    // Changing a table clears its elements.
    if (step.object.kind === "nft-table") this.#belief.remove(step.identity);
    this.#belief.add(step.object);
  }

  /** Filters out creations and changes whose parent could not be created, since they would also fail. */
  #withoutDependents(
    rest: readonly Step[],
    failed: readonly Failure[],
    missing: Set<Identity>,
  ): readonly Step[] {
    const markMissing = (step: Step) => {
      if (step.step === "create")
        for (const one of [step.identity, ...providesOf(step.object)]) missing.add(one);
    };
    for (const { step } of failed) markMissing(step);
    return rest.filter((step) => {
      const depends = containersOfPlanned(step.object).some((one) => missing.has(one));
      if (depends) markMissing(step);
      return !depends || step.step === "delete";
    });
  }
}

function isRefusal(outcome: Outcome): outcome is KernelError {
  return outcome !== undefined && outcome !== "skipped";
}

function isNothingToRestore(step: Step, refusal: unknown): boolean {
  return step.step === "change" && step.restores === true && isKernelError(refusal, "ENOENT", "ENODEV");
}

function operationOf(step: Step): Operation {
  const object = step.object as KernelObject; // steps on held objects never reach this function
  return step.step === "change"
    ? { op: "change", object, former: step.former as KernelObject } // the previous value is also a kernel object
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
