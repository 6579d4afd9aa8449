// Decides what a trace says first, and writes it. These are pure functions.

import type { Finding, Trace } from "../../api/index.ts";
import { capitalized } from "../../core/index.ts";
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
const aboutLookup = ["trace/unknown-name", "trace/dns-error", "trace/silent-dns-server"];
/** The findings that another one in the same diagnosis makes misleading. */
const supersededBy: Readonly<Record<string, readonly string[]>> = {
  "trace/no-task/name-owner": aboutLookup,
  "trace/unknown-name/name-owner": aboutLookup,
  "trace/not-accepting/hung-up": ["trace/reachable", "trace/service-reachable"],
};
const isAside = ({ Level }: Finding) => Level === "warning";

/** What a server or the application itself says is wrong comes before weft's account of it. */
const quoteReasons = ["trace/not-accepting/hung-up", "trace/app-failing/recurring-error"];
const maxQuotes = 2;
/** How many other failures are listed. Replicas tend to fail alike. */
const maxOthers = 5;

/**
 * Picks the failed diagnosis that says the most, or the first of several. Those that passed make up the verdict only
 * if none failed.
 */
export function rank(diagnoses: readonly Diagnosis[]): Ranking {
  const failures = diagnoses.filter(causeOf).sort((a, b) => vaguenessOf(a) - vaguenessOf(b));
  const [worst] = failures;
  const passed = diagnoses.filter((one) => causeOf(one) === undefined);
  const shown = worst ? [worst] : passed;
  const all = failures.flatMap(storyOf);
  const quotes = distinct(
    quoteReasons.flatMap((reason) => all.filter(({ Reason }) => Reason === reason)),
  ).slice(0, maxQuotes);
  const rest = (one: Diagnosis) => distinct([...quotes, ...storyOf(one)]).slice(quotes.length);
  const isNews = (story: readonly Finding[]) => {
    const cause = story.findLast(
      ({ Level, Reason }) => Level === "problem" && !quoteReasons.includes(Reason),
    );
    return cause !== undefined && !worst?.findings.some(({ Found }) => Found === cause.Found);
  };
  const asides = diagnoses.flatMap(({ findings }) => findings.filter(isAside));
  return {
    lead: worst ?? passed[0] ?? { findings: [] },
    verdict: [...quotes, ...shown.flatMap(rest).filter(({ Reason }) => !quoteReasons.includes(Reason))],
    others: [
      ...failures.slice(1).map(rest).filter(isNews).slice(0, maxOthers),
      ...asides.map((one) => [one]),
    ],
    verified: [
      ...(worst ? passed.map(verdictOf).filter(Boolean) : []),
      ...shown.flatMap(({ verified = [] }) => verified),
    ],
    unverified: shown.flatMap(({ unverified = [] }) => unverified),
  };
}

/** A located cause says more than a failed request or an entry in the list of problems, and those more than a log. */
function vaguenessOf(diagnosis: Diagnosis): number {
  const [cause, { findings }] = [causeOf(diagnosis), diagnosis];
  if (cause === "not-seen" || findings.some(({ Reason }) => Reason === "trace/app-failing/unattributed"))
    return 3;
  if (findings.some(({ Reason }) => Reason === "container/crash-loop")) return -1; // its ports close with each restart
  if (findings.every(({ Reason }) => Reason === "trace/app-failing/recurring-error")) return 2;
  return cause === "http" || findings.some(({ Code }) => Code !== "trace") ? 1 : 0;
}

/** Drops the findings that quote the same line as an earlier one, judging by its first words. */
function distinct(findings: readonly Finding[]): readonly Finding[] {
  const keys = findings.map(({ Args: { line } }) =>
    typeof line === "string" ? line.replace(/\w*\d\w*/g, "").slice(0, 80) : undefined,
  );
  return findings.filter((_, at) => keys[at] === undefined || keys.indexOf(keys[at]) === at);
}

function storyOf({ findings }: Diagnosis): readonly Finding[] {
  const superseded = findings.flatMap(({ Reason }) => supersededBy[Reason] ?? []);
  return findings.filter((one) => !isAside(one) && !superseded.includes(one.Reason));
}

/** Writes the result. The advice is that of the last finding that has any. */
export function render({ lead, verdict, others, verified, unverified }: Ranking): Trace {
  const Cause = causeOf(lead);
  return {
    Reachable: Cause === undefined,
    ...(Cause && { Cause }),
    Verdict: textOf(verdict),
    Advice: adviceOf([...verdict, ...storyOf(lead)]),
    Hops: [...(lead.hops ?? [])],
    OtherFindings: [...new Set(others.map(textOf))],
    Verified: [...verified],
    Unverified: [...new Set(unverified)],
    ...(lead.timings && { Timings: lead.timings }),
  };
}

/** An entry from the list of problems is a phrase about its check, rather than a sentence. */
function textOf(findings: readonly Finding[]): string {
  const sentenceOf = ({ Check, Found }: Finding) =>
    capitalized(Found.startsWith(Check) ? Found : `${Check}: ${Found}`);
  return findings.map((one) => (one.Code === "trace" ? one.Found : `${sentenceOf(one)}.`)).join(" ");
}

function adviceOf(findings: readonly Finding[]): string {
  const { Code, Advice = "" } = findings.findLast((one) => one.Advice !== "") ?? {};
  return Code === "trace" || Advice === "" ? Advice : `${capitalized(Advice)}.`;
}

/** Returns a diagnosis's verdict, for a finding that quotes it. */
export function verdictOf(diagnosis: Diagnosis): string {
  return textOf(storyOf(diagnosis));
}
