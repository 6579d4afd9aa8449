import { type Finding, shortTaskName } from "../../api/index.ts";
import { gauge, type MetricValue } from "./metrics.ts";

/** Exports a node's part of the list of problems. A replica keeps its series when its task is replaced. */
export function problemMetrics(findings: readonly Finding[]): readonly MetricValue[] {
  const help = "1 for each entry in this node's part of the list of problems.";
  const labels = findings.map(({ Reason, Subject, Level }) => ({
    reason: Reason,
    subject: shortTaskName(Subject),
    level: Level,
  }));
  const unique = new Map(labels.map((one) => [JSON.stringify(one), one]));
  const none = gauge("problem", help, 0, { reason: "", subject: "", level: "" });
  return [none, ...Array.from(unique.values(), (one) => gauge("problem", help, 1, one))];
}
