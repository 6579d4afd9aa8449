// Each step of a trace adds findings to a diagnosis, and leaves the earlier ones alone. report.ts ranks them and
// writes the result.
//
// A reason has the form `trace/CAUSE/DETAIL`. A `problem` fails the trace with that cause. A `note` or an `ok` adds a
// sentence to the verdict, and a `warning` is listed beside it.

import {
  defineFindings,
  type Finding,
  findingOf,
  type Trace,
  TraceCause,
  type TraceHop,
  type TraceTimings,
} from "../../api/index.ts";
import type { Evidence, TraceFailure } from "./verdict/trace-context.ts";

/** What one line of inquiry found. */
export interface Diagnosis {
  /** In order from symptom to cause. */
  readonly findings: readonly Finding[];
  readonly hops?: readonly TraceHop[] | undefined;
  readonly evidence?: Evidence | undefined;
  readonly verified?: readonly string[] | undefined;
  readonly unverified?: readonly string[] | undefined;
  readonly timings?: TraceTimings | undefined;
}

const finding = defineFindings({
  "trace/reachable": (a: { message: string; advice: string }) => ["ok", a.message, a.advice],
  "trace/aside": (a: { message: string }) => ["warning", a.message],
});

/** Converts the judgment of one probe, from verdict/ or checks/. */
export function diagnosisOf(trace: Trace, evidence?: Evidence): Diagnosis {
  const { Cause: cause, Verdict: verdict, Advice: advice, OtherFindings } = trace;
  const main = cause
    ? failureFinding({ cause, verdict, advice })
    : finding("trace/reachable", "", { message: verdict, advice });
  return { findings: [main, ...OtherFindings.map(aside)], hops: trace.Hops, evidence };
}

export function failureFinding({ cause, verdict, advice }: TraceFailure): Finding {
  return findingOf(`trace/${cause}`, "", {}, ["problem", verdict, advice]);
}

/** Returns a finding that is listed beside the verdict, and doesn't affect it. */
export function aside(message: string): Finding {
  return finding("trace/aside", "", { message });
}

/** Adds findings that lead to a diagnosis. */
export function precededBy<T extends Diagnosis>(findings: readonly Finding[], diagnosis: T): T {
  return { ...diagnosis, findings: [...findings, ...diagnosis.findings] };
}

/** Adds findings that explain a diagnosis further. */
export function followedBy<T extends Diagnosis>(diagnosis: T, findings: readonly Finding[]): T {
  return { ...diagnosis, findings: [...diagnosis.findings, ...findings] };
}

/** Returns the cause of the last problem, which explains the others. Undefined means that nothing failed. */
export function causeOf({ findings }: Diagnosis): TraceCause | undefined {
  const problem = findings.findLast(({ Level }) => Level === "problem");
  // An entry from the list of problems has a reason of its own.
  return problem && TraceCause.catch("app-failing").parse(problem.Reason.split("/")[1]);
}
