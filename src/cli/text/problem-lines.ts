import type { Node, Problem } from "../../api/index.ts";
import { isShared } from "../../api/status/index.ts";
import { durationText } from "../../core/index.ts";
import type { OutputLine } from "../messages/color.ts";

/** Nodes notice most problems within this time, so a shorter age would claim too much. */
const minAgeMs = 60_000;

/** Names the nodes that report a finding, out of `count` that were asked. */
export function reportersText({ Nodes }: Pick<Problem, "Nodes">, count: number): string {
  return Nodes.length === count && count > 1 ? "all" : Nodes.join(",");
}

/** Renders entries of the list of problems. `nodes` is empty if the list covers one host. `now` is in Unix ms. */
export function problemLines(
  problems: readonly Problem[],
  nodes: readonly Node[],
  now: number,
): readonly OutputLine[] {
  // Workers are untrusted. If a cluster-wide problem is reported only by workers, show their names.
  const isWorker = (name: string) =>
    nodes.some(({ Role, Hostname }) => Role === "worker" && `${name}.`.startsWith(`${Hostname}.`));
  return problems.flatMap((problem, at): OutputLine[] => {
    const { Nodes, Code, Check, Level, Found, Advice, Since } = problem;
    const showsNode = nodes.length > 0 && (!isShared(Code) || Nodes.every(isWorker));
    const where = showsNode ? `${reportersText(problem, nodes.length)}: ` : "";
    const ageMs = now - Date.parse(Since);
    const age = ageMs >= minAgeMs ? ` (for ${durationText(ageMs).toLowerCase()})` : "";
    const hasAdvice = Advice !== "" && problems[at + 1]?.Advice !== Advice;
    return [
      { text: `${Level.toUpperCase()}  ${where}${Check}: ${Found}${age}`, level: Level },
      ...(hasAdvice ? [{ text: `         ${Advice}` }] : []),
    ];
  });
}
