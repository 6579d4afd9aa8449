import type { Finding } from "../schema/index.ts";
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
