// A deploy validates by doing: it writes each resource in one transaction, notes what fails, and continues. Any
// problem aborts the transaction at the end, so a failed step may leave partial writes. A dry run is the same
// transaction, and so finds the same problems.

import type { StackChange } from "../../api/index.ts";
import { isWeftError, WeftError, withErrorContext } from "../../core/index.ts";

/** Receives a problem that need not stop the check that found it. */
export type Report = (problem: WeftError) => void;

/** The {@link Report} of a request that stops at its first problem. */
export const failFast: Report = (problem) => {
  throw problem;
};

/** Collects everything that is wrong with a stack. */
export class StackProblems {
  readonly #errors: WeftError[];

  /** Starts with a copy of `earlier`, so that a retried transaction doesn't repeat its own problems. */
  constructor(earlier?: StackProblems) {
    this.#errors = earlier === undefined ? [] : [...earlier.#errors];
  }

  /** Adds a problem that concerns the whole stack. */
  readonly report: Report = (problem) => void this.#errors.push(problem);

  /** Adds a problem with a resource, whose kind and name become the message's prefix. */
  add(kind: StackChange["Kind"], name: string, problem: WeftError): void {
    this.check(kind, name, () => failFast(problem));
  }

  /** Runs one resource's step. If it throws a WeftError, adds that and returns undefined. */
  check<T>(kind: StackChange["Kind"], name: string, work: () => T): T | undefined {
    return this.attempt(() => withErrorContext(kind, name, work));
  }

  /** Like {@link check}, for a step whose errors name their own resources. */
  attempt<T>(work: () => T): T | undefined {
    try {
      return work();
    } catch (error) {
      if (!isWeftError(error)) throw error;
      this.report(error);
      return undefined;
    }
  }

  /** Throws an error with the first problem's code. `details.problems` and `details.parts` list them all. */
  throwIfAny(): void {
    const [first, ...others] = this.#errors;
    if (first === undefined) return;
    if (others.length === 0) throw first;
    const all = new Map(this.#errors.flatMap(partsByMessage));
    const details = { problems: [...all.keys()], parts: [...all.values()] };
    throw new WeftError(first.code, details.problems.join("\n"), { details });
  }
}

/** A rejected policy change is already a list. */
function partsByMessage({
  message,
  details: { problems, parts, part = "" },
}: WeftError): [string, unknown][] {
  if (!Array.isArray(problems) || !Array.isArray(parts)) return [[message, part]];
  return problems.map((problem, at) => [String(problem), parts[at]]);
}
