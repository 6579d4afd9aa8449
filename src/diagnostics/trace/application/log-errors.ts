// Finds the errors in a container's log, and tells those that keep recurring from old and one-off lines. These are
// pure functions that know only how programs in general mark an error.

import { stripVTControlCharacters } from "node:util";
import type { OutputLine } from "../../../services/index.ts";
import { type ContainerState, type LoggedError, logLimits } from "../protocol/application-rpcs.ts";

export const maxLineLength = 300;
/** Lines closer together than this are one occurrence. */
const burstMs = 500;
/** An error recurs once it has occurred this often and for this long, until it pauses for longer than it usually does. */
const recurring = { count: 3, spanMs: 5000, minPauseMs: 10_000, maxAgeMs: 600_000 } as const;
/** A line that follows one of weft's probes this closely may be about the probe. */
const afterProbeMs = 1000;

const errorWords =
  /\b(err|fatal|panic|emerg|crit(ical)?|denied|refused|fail(ed|ure)|invalid|timed out|cannot|could not|unable to|too many|not allowed|e(conn\w+|pipe|timedout|notfound|acces|nospc|rofs))\b|(error|exception)\b/i;
const harmlessLevel =
  /\b(TRACE|DEBUG|DBG|INFO|INF|NOTICE|LOG)\b|(\[|level"?[=:] ?"?)(trace|debug|info|notice)\b/;
const noErrors = /\b(0|no|without) (error|fail\w+)\b|\w+["']?[:=] ?(null|None|false|0|<?nil|"")(?![\w.])/gi;
const requestLine = /\b((?:GET|HEAD|POST|PUT|PATCH|DELETE) \/\S*)(?: HTTP\/[\d.]+)?"? ([1-5]\d\d)\b/;
/** Health checks and weft's own requests say nothing about what users get. */
const ownRequest = /^(127\.0\.0\.1|::1) |weft-trace/;
/** Browsers follow about 20 redirects, one right after the other. */
const loop = { redirects: 5, withinMs: 2000 } as const;
/** How many of the latest lines are searched for requests. */
const recentLines = 200;

/** Whether a line reports an error. The status in an access log, and a level before the message, outweigh its words. */
export function isError(line: string): boolean {
  const [, , status] = requestLine.exec(line) ?? [];
  if (status !== undefined) return Number(status) >= 500;
  const text = line.replace(noErrors, "");
  const at = text.search(errorWords);
  return at >= 0 && !harmlessLevel.test(text.slice(0, at));
}

/** Picks the last line and groups the errors. Skips indented continuations, and the footer of a Node.js crash. */
export function excerptOf(
  lines: readonly Pick<OutputLine, "Time" | "Text">[],
  now: number,
): Pick<ContainerState, "lastLogLine" | "errors"> {
  const plain = lines
    .map(({ Time, Text }) => ({ Time, text: stripVTControlCharacters(Text.slice(0, 2 * maxLineLength)) }))
    .filter(({ text }) => /\w/.test(text));
  const messages = plain.filter(({ text }) => !/^(\s|Node\.js v\d)/.test(text));
  const quote = (text: string) => text.trim().slice(0, maxLineLength);
  const loops = redirectLoops(messages);
  // Python names an exception after its stack trace, in whatever words.
  const errors = messages.filter(
    ({ text }, at) => isError(text) || loops.has(text) || messages[at - 1]?.text.startsWith("Traceback ("),
  );
  const rejected = rejectedRequests(messages.slice(-recentLines).map(({ text }) => text));
  const kindOf = (text: string) => {
    if (requestLine.test(text)) return loops.has(text) ? "loop" : "status";
    return rejected.some((request) => text.includes(`${request} `)) ? "rejection" : "message";
  };
  const groups = new Map<string, LoggedError>();
  for (const { Time, text } of errors.toReversed()) {
    const key = text.replace(/\w*\d\w*/g, "#"); // times, IDs and addresses vary
    const { agesMs } = groups.getOrInsertComputed(key, () => ({
      text: quote(text),
      kind: kindOf(text),
      agesMs: [],
    }));
    const ageMs = Math.max(0, now - Date.parse(Time)) || 0;
    if (agesMs.length < logLimits.occurrences && ageMs >= (agesMs.at(-1) ?? -burstMs) + burstMs)
      agesMs.push(ageMs);
  }
  // One-off lines must not crowd out an error that recurs.
  const all = [...groups.values()].filter(
    ({ agesMs }, at) => at < logLimits.errors / 2 || agesMs.length >= recurring.count,
  );
  const last = messages.at(-1) ?? plain.at(-1);
  return { lastLogLine: last && quote(last.text), errors: all.slice(0, logLimits.errors) };
}

/** Returns the lines of an access log that end a quick run of redirects for one request, with no other request between them. */
function redirectLoops(
  lines: readonly { readonly Time: string; readonly text: string }[],
): ReadonlySet<string> {
  const requests = lines.flatMap(({ Time, text }) => {
    const [, request, status = ""] = requestLine.exec(text) ?? [];
    if (request === undefined || ownRequest.test(text)) return [];
    return { text, request, isRedirect: /^30[12378]$/.test(status), at: Date.parse(Time) };
  });
  const ends = requests.filter((last, at) => {
    const run = requests.slice(Math.max(0, at + 1 - loop.redirects), at + 1);
    const repeats = run.filter(
      (one) => one.isRedirect && one.request === last.request && last.at - one.at <= loop.withinMs,
    );
    return repeats.length === loop.redirects;
  });
  return new Set(ends.map(({ text }) => text));
}

/** Returns the requests, such as `GET /favicon.ico`, that an access log shows to be rejected while others succeed. */
function rejectedRequests(lines: readonly string[]): readonly string[] {
  const requests = lines.flatMap((line) => (ownRequest.test(line) ? [] : [requestLine.exec(line) ?? []]));
  if (!requests.some(([, , status]) => status?.startsWith("2"))) return [];
  return requests.flatMap(([, request = "", status]) => (/^40[134]$/.test(status ?? "") ? request : []));
}

/** Returns the errors that are still recurring, without the occurrences that weft may have caused. An access log is the last resort. */
export function recurringErrors({
  errors,
  sinceProbesMs,
}: Pick<ContainerState, "errors" | "sinceProbesMs">): readonly LoggedError[] {
  const isOwn = (ageMs: number) =>
    !sinceProbesMs.some((probe) => ageMs <= probe && probe - ageMs < afterProbeMs);
  const all = errors
    .map((error) => ({
      ...error,
      agesMs: error.agesMs.filter((age) => age < recurring.maxAgeMs && isOwn(age)),
    }))
    .filter(({ agesMs }) => isRecurring(agesMs));
  const hasMessage = all.some(({ kind }) => kind === "message");
  return all.filter(({ kind }) => kind !== "status" || !hasMessage);
}

function isRecurring(agesMs: readonly number[]): boolean {
  const [newest = 0, oldest = 0] = [agesMs[0], agesMs.at(-1)];
  if (agesMs.length < recurring.count || oldest - newest < recurring.spanMs) return false;
  const pauses = agesMs.slice(1).map((age, at) => age - (agesMs[at] ?? 0));
  const usualMs = pauses.sort((a, b) => a - b)[Math.floor((pauses.length - 1) / 2)] ?? 0;
  return newest <= Math.max(recurring.minPauseMs, 3 * usualMs);
}

/** Returns the last error message of the last `withinMs`. */
export function latestError(errors: readonly LoggedError[], withinMs: number): LoggedError | undefined {
  return errors.find(({ kind, agesMs: [age = 0] }) => kind === "message" && age < withinMs);
}

/** Whether a line names one of a server's addresses, or one of its names in the way that a host is written. */
export function mentionsServer(
  line: string,
  names: readonly string[],
  addresses: readonly string[],
): boolean {
  const forms = [
    ...addresses.map(RegExp.escape),
    ...names.map(RegExp.escape).flatMap((name) => [`${name}:\\d+`, `(?<=//|@|"|'|host[= ]|resolve )${name}`]),
  ];
  return forms.some((form) => new RegExp(`(?<![\\w.-])${form}(?![\\w-]|\\.\\w)`).test(line));
}

/** Whether two lines have four words in a row in common, as when a client logs the error that a server sent. */
export function sharesMessage(a: string, b: string): boolean {
  const wordsOf = (line: string) => line.toLowerCase().match(/[a-z_]{2,}/g) ?? [];
  const [words, other] = [wordsOf(a), wordsOf(b).join(" ")];
  return words.slice(3).some((_, at) => other.includes(words.slice(at, at + 4).join(" ")));
}
