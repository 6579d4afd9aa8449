// Decides what a trace says first, and writes it. These are pure functions.

import type { Finding, Trace } from "../../api/index.ts";
import { causeOf, type Diagnosis } from "./diagnosis.ts";

/** A trace's findings, by their place in the output. */
export interface Ranking {
  /** The diagnosis that decides the cause, and whose path is shown. */
  readonly lead: Diagnosis;
  readonly verdict: readonly Finding[];
  /** Each entry is one line. */
  readonly others: readonly (readonly Finding[])[];
  readonly verified: readonly string[];
  readonly unverified: readonly string[];
}

/** A name fails to resolve because its owner is down, whatever DNS made of the query afterward. */
const explainsName = ["trace/no-task/name-owner", "trace/unknown-name/name-owner"];
const isAboutLookup = ({ Reason }: Finding) =>
  ["trace/unknown-name", "trace/dns-error", "trace/silent-dns-server"].includes(Reason);
const isAside = ({ Level }: Finding) => Level === "warning";

/** Picks the first diagnosis that failed. Those that passed make up the verdict only if none did. */
export function rank(diagnoses: readonly Diagnosis[]): Ranking {
  const [worst, ...otherFailures] = diagnoses.filter(causeOf);
  const passed = diagnoses.filter((one) => causeOf(one) === undefined);
  const shown = worst ? [worst] : passed;
  const asides = diagnoses.flatMap(({ findings }) => findings.filter(isAside));
  return {
    lead: worst ?? passed[0] ?? { findings: [] },
    verdict: shown.flatMap(storyOf),
    others: [...otherFailures.map(storyOf), ...asides.map((one) => [one])],
    verified: [
      ...(worst ? passed.map((one) => textOf(storyOf(one))).filter(Boolean) : []),
      ...shown.flatMap(({ verified = [] }) => verified),
    ],
    unverified: shown.flatMap(({ unverified = [] }) => unverified),
  };
}

function storyOf({ findings }: Diagnosis): readonly Finding[] {
  const isNameExplained = findings.some(({ Reason }) => explainsName.includes(Reason));
  return findings.filter((one) => !isAside(one) && !(isNameExplained && isAboutLookup(one)));
}

/** Writes the result. The advice is that of the last finding that has any. */
export function render({ lead, verdict, others, verified, unverified }: Ranking): Trace {
  const Cause = causeOf(lead);
  return {
    Reachable: Cause === undefined,
    ...(Cause && { Cause }),
    Verdict: textOf(verdict),
    Advice: verdict.findLast(({ Advice }) => Advice !== "")?.Advice ?? "",
    Hops: [...(lead.hops ?? [])],
    OtherFindings: [...new Set(others.map(textOf))],
    Verified: [...verified],
    Unverified: [...new Set(unverified)],
    ...(lead.timings && { Timings: lead.timings }),
  };
}

function textOf(findings: readonly Finding[]): string {
  return findings.map(({ Found }) => Found).join(" ");
}

/** Returns a diagnosis's verdict, for a finding that quotes it. */
export function verdictOf(diagnosis: Diagnosis): string {
  return textOf(storyOf(diagnosis));
}
