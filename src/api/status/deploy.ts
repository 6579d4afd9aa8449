import type { Deploy, Finding } from "../schema/index.ts";
import { defineFindings } from "./findings.ts";

type Args = {
  readonly stack: string;
  readonly number: number;
  readonly state: Deploy["State"];
  readonly pending: readonly string[];
  readonly message: string;
  readonly canRollBack: boolean;
};

const finding = defineFindings({
  "deploy/running": (a: Args) => [
    "note",
    `deploy ${a.number} is running${a.pending.length > 0 ? `, and has yet to change ${a.pending.join(", ")}` : ""}`,
    `follow it with \`weft stack watch ${a.stack}\`, or cancel it with \`weft stack cancel ${a.stack}\``,
  ],
  "deploy/halfway": (a: Args) => [
    "problem",
    `deploy ${a.number} ${a.state === "failed" ? "failed" : "was canceled"} halfway, before it changed ${a.pending.join(", ")}`,
    retryAdvice(a),
  ],
  "deploy/failed": (a: Args) => ["warning", `deploy ${a.number} failed: ${a.message}`, retryAdvice(a)],
});

function retryAdvice({ stack, canRollBack }: Args): string {
  const undo = canRollBack ? `, or run \`weft stack rollback ${stack}\`` : "";
  return `see \`weft stack history ${stack}\`. Deploy again${undo}`;
}

/** Returns the names of the resources that a deploy planned to change, but hasn't. */
export function pendingChanges({ Steps }: Deploy): readonly string[] {
  return Steps.filter(({ Action, IsApplied }) => Action !== "unchanged" && !IsApplied).map(
    ({ Name }) => Name,
  );
}

/** Reports a stack's latest deploy if it is running, has failed or was canceled halfway. */
export function deployFindings(history: readonly Deploy[]): readonly Finding[] {
  const [latest] = history;
  if (latest === undefined) return [];
  const { Stack: stack, Number: number, State: state, Message: message, Steps } = latest;
  const pending = pendingChanges(latest);
  const hasBegun = Steps.some(({ Action, IsApplied }) => Action !== "unchanged" && IsApplied);
  // After a deploy that only retried services, a rollback would undo the one before it.
  const hasReplaced = Steps.some(
    (one) => one.Action !== "unchanged" && one.IsApplied && one.Fields?.length !== 0,
  );
  const canRollBack = hasReplaced && history.some(({ IsRollbackTarget }) => IsRollbackTarget);
  const args = { stack, number, state, pending, message, canRollBack };
  const report = (reason: Parameters<typeof finding>[0]) => [
    { ...finding(reason, stack, args), Since: latest.Ended ?? latest.Started },
  ];
  if (state === "running") return report("deploy/running");
  if (hasBegun && pending.length > 0) return report("deploy/halfway");
  return state === "failed" ? report("deploy/failed") : [];
}
