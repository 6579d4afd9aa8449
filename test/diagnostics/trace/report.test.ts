import assert from "node:assert/strict";
import { test } from "node:test";
import { type Finding, findingOf } from "../../../src/api/index.ts";
import { aside } from "../../../src/diagnostics/trace/diagnosis.ts";
import { rank, render } from "../../../src/diagnostics/trace/report.ts";

const problem = (reason: string, text: string, advice = "", line?: string) =>
  findingOf(`trace/${reason}`, "", { line }, ["problem", text, advice]);
const works = findingOf("trace/reachable", "", {}, ["ok", "Works."]);
const serverError = problem("http", "500.", "Read the logs.");
const recurring = (line: string) =>
  problem("app-failing/recurring-error", `Logs ${line}.`, "See the log.", line);
const listed = (Level: Finding["Level"]) =>
  findingOf("service/crash-loop", "web", {}, [Level, "keeps restarting", "see its tasks"]);

const cases: Readonly<Record<string, readonly [readonly (readonly Finding[])[], string]>> = {
  "passes if nothing failed, and lists warnings beside the verdict": [
    [[works, aside("Lossy.")], [listed("warning")]],
    "ok | Works. |  | Lossy.,Service web: keeps restarting.",
  ],
  "takes the cause and advice from the end of a diagnosis": [
    [[serverError, problem("no-listener", "Closed.", "Open it.")]],
    "no-listener | 500. Closed. | Open it. | ",
  ],
  "says nothing reassuring next to a failure": [[[works], [serverError]], "http | 500. | Read the logs. | "],
  "prefers a located cause to a failed request": [
    [[serverError], [problem("policy", "Denied.")]],
    "policy | Denied. |  | 500.",
  ],
  "leads with a recurring error, once for all replicas": [
    [[serverError], [recurring("job 1 failed"), recurring("job 22 failed")]],
    "http | Logs job 1 failed. 500. | Read the logs. | ",
  ],
  "leads with what a server sent before it hung up": [
    [[recurring("EPIPE")], [problem("not-accepting/hung-up", "Sent DENIED.", "Admit it.", "DENIED")]],
    "not-accepting | Sent DENIED. Logs EPIPE. | Admit it. | ",
  ],
  "fails for an entry in the list of problems": [
    [[works], [listed("problem")]],
    "app-failing | Service web: keeps restarting. | See its tasks. | ",
  ],
  "ranks what could not be observed last": [
    [[problem("not-seen/unobserved", "Blind.")], [recurring("x")]],
    "app-failing | Logs x. | See the log. | Blind.",
  ],
};
for (const [title, [diagnoses, expected]] of Object.entries(cases))
  test(title, () => {
    const {
      Cause = "ok",
      Verdict,
      Advice,
      OtherFindings,
    } = render(rank(diagnoses.map((findings) => ({ findings }))));
    assert.equal([Cause, Verdict, Advice, OtherFindings].join(" | "), expected);
  });
