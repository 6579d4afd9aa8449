import type { Problem as ListedProblem } from "../../../api/index.ts";
import { itemId, type Problem } from "../snapshot.ts";

/** Attaches each entry in the list of problems from the daemon on `host` to the items that it affects. */
export function problemsOf(listed: readonly ListedProblem[], host: string): readonly Problem[] {
  // Quorum loss on the connected daemon comes first, as it blocks other fixes.
  const isUrgent = ({ Level, Code, Nodes }: ListedProblem) =>
    Level === "problem" && Code === "cluster-quorum" && Nodes.includes(host);
  return listed
    .filter(({ Level }) => Level !== "note")
    .toSorted((a, b) => Number(isUrgent(b)) - Number(isUrgent(a)))
    .map((problem) => ({ ...problem, ...subjectsOf(problem, host) }));
}

/** Other nodes are untrusted, so what they alone report can only flag them or their own containers. */
function subjectsOf(
  { Code, Subject, Args, Nodes }: ListedProblem,
  host: string,
): Pick<Problem, "about" | "isLoss"> {
  const nodes = (names: readonly unknown[]) => names.map((name) => itemId("node", String(name)));
  if (Code === "service") return { about: [itemId("service", Subject)] };
  if (Code === "container") return { about: Nodes.map((node) => itemId("container", Subject, node)) };
  if (Code === "node-unchecked") return { about: nodes([Args.node]) };
  if (!Nodes.includes(host)) return { about: nodes(Nodes) };
  if (Code === "cluster-node-state" || Code === "cluster-node-warning") return { about: nodes([Subject]) };
  if (Code === "cluster-probes") return { about: nodes([Args.nodes].flat().toSorted()), isLoss: true };
  return { about: nodes(Code === "cluster-reachability" ? [Args.nodes].flat() : Nodes) };
}
