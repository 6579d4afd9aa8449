import { groupBy, timeText } from "../../core/index.ts";
import type { Finding, NodeList } from "../schema/index.ts";
import { argLimits, checkNames, type FindingCode } from "./checks.ts";

/** Identifies one outcome of a check. Scripts depend on these, so don't rename them. */
type Reason = `${FindingCode}/${string}`;
type Args = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>;
type Text = readonly [level: Finding["Level"], found: string, advice?: string];
/** Formats a finding. Method syntax lets implementations accept a narrower type than `Args`. */
type Render = { render(args: Args): Text }["render"];

/** Creates a typed factory for findings from a table of message formatters. */
export function defineFindings<T extends Record<keyof T, Render>>(
  outcomes: T,
  Certainty: Finding["Certainty"] = "observed",
) {
  return <R extends keyof T & Reason>(reason: R, subject = "", ...rest: Parameters<T[R]>): Finding => {
    const args: Args = rest[0] ?? {};
    return { ...findingOf(reason, subject, args, outcomes[reason](args)), Certainty };
  };
}

/** Builds a finding from rendered text. `Check`, `Found` and `Advice` are for display only. */
export function findingOf(Reason: Reason, Subject: string, args: Args, text: Text): Finding {
  const [Level, Found, Advice = ""] = text;
  const Code = Reason.split("/")[0] as FindingCode; // guaranteed by the Reason type
  const truncate = (value: string) => value.slice(0, argLimits.characters);
  const Args: Finding["Args"] = {};
  for (const [name, value] of Object.entries(args)) {
    if (typeof value === "object") Args[name] = value.slice(0, argLimits.items).map(truncate);
    else if (value !== undefined) Args[name] = typeof value === "string" ? truncate(value) : value;
  }
  const Check = checkNames[Code](Subject);
  return { Code, Reason, Args, Subject, Check, Level, Certainty: "observed", Found, Advice };
}

/** Sets a finding's start time, in Unix ms, if that is known. */
export function since(time: number | undefined, finding: Finding): Finding {
  return time === undefined ? finding : { ...finding, Since: timeText(time) };
}

/** Renders a finding as a warning about a request. Such findings name their subject in `Found`. */
export function findingText({ Found, Advice }: Finding): string {
  return Advice === "" ? Found : `${Found}. ${Advice}`;
}

const levels: readonly Finding["Level"][] = ["problem", "warning", "note", "ok"];

export function worstFirst<Item extends Finding>(findings: readonly Item[]): readonly Item[] {
  return findings.toSorted((a, b) => levels.indexOf(a.Level) - levels.indexOf(b.Level));
}

const finding = defineFindings({
  "node-unchecked/no-response": (a: { node: string; error: string }) => [
    "problem",
    `${a.node} was not checked: ${a.error}`,
    "see weft node ls, and run weft doctor on that node",
  ],
});

/** Combines what several nodes report, keeping the earliest start time. A node that failed becomes a finding. */
export function mergeFindings(
  lists: readonly NodeList<Finding>[],
): readonly (Finding & { readonly Nodes: string[] })[] {
  const all = lists.flatMap(({ Node: node, Items, Failure: error }) =>
    [
      ...(error === undefined ? [] : [finding("node-unchecked/no-response", "", { node, error })]),
      ...Items,
    ].map((item) => ({ node, item })),
  );
  const groups = groupBy(all, ({ item: { Since: _, ...rest } }) => JSON.stringify(rest));
  return Array.from(groups.values(), (same) => {
    const [Since] = same.flatMap(({ item }) => item.Since ?? []).sort();
    return { ...same[0].item, ...(Since && { Since }), Nodes: [...new Set(same.map(({ node }) => node))] };
  });
}
