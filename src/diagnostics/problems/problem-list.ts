// Turns the nodes' findings into the one list that status, service ps, trace, the map, the metrics and notifications read.

import {
  type Finding,
  isShared,
  mergeFindings,
  type NodeList,
  type Problem,
  shortTaskName,
  worstFirst,
} from "../../api/index.ts";

type Reported = Finding & Pick<Problem, "Nodes">;

/** Whether a finding belongs in the list. A running deploy does, because it has yet to replace the one that failed. */
export function isListed({ Level, Reason }: Finding): boolean {
  return Level === "problem" || Level === "warning" || Reason === "deploy/running";
}

/** Builds the list, worst first. Only this node's `own` findings may speak for the managers' records. */
export function problemList(
  own: NodeList<Finding>,
  others: readonly NodeList<Finding>[],
): readonly (Reported & Pick<Problem, "Services">)[] {
  const isAboutRecords = ({ Code }: Finding) =>
    ["service", "deploy", "webhook", "cluster-node-state", "node-unchecked"].includes(Code);
  const trusted = others.map((list) => ({
    ...list,
    Items: list.Items.filter((item) => !isAboutRecords(item)),
  }));
  const all = mergeFindings([own, ...trusted]).filter(isListed);
  return worstFirst(withoutSymptoms(all)).map((one) => ({ ...one, Services: servicesOf(one) }));
}

/** Reports a node that is absent, full or awaits an upgrade only once, and not also by what follows from that. */
function withoutSymptoms(all: readonly Reported[]): readonly Reported[] {
  const states = new Map(
    all.filter(({ Code }) => Code === "cluster-node-state").map((one) => [one.Subject, one]),
  );
  const full = new Set(all.flatMap(({ Reason, Nodes }) => (Reason === "disk/low-space" ? Nodes : [])));
  const isAbsent = (node: unknown) => (states.get(String(node))?.Args.state ?? "unready") !== "unready";
  return all.filter(({ Code, Subject, Args, Nodes }) => {
    switch (Code) {
      case "cluster-node-state":
        return Args.code !== "incompatible" && !(Args.state === "unready" && full.has(Subject));
      case "node-unchecked":
        return !isAbsent(Args.node) && states.get(String(Args.node))?.Args.code !== "incompatible";
      case "cluster-reachability":
        return ![Args.nodes].flat().every(isAbsent);
      case "job":
      case "cluster-job":
        return Args.code !== "DISK_FULL" || !Nodes.some((node) => full.has(node));
      default:
        return true;
    }
  });
}

function servicesOf({ Code, Subject, Args }: Finding): string[] {
  const names = [Code === "service" ? Subject : Args.service, Args.services].flat();
  return [...new Set(names.filter((name) => typeof name === "string"))];
}

/** Different symptoms of a service that doesn't run, which follow one another while it is broken. */
const taskReasons = ["service/tasks-missing", "service/crash-loop", "service/run-failed"];

/** Identifies what is broken. The result stays the same while a problem changes its wording or its symptom. */
export function identityOf({ Code, Reason, Subject, Args, Nodes }: Reported): string {
  if (Code === "node-unchecked") return `cluster-node-state ${Args.node}`;
  if (Code === "cluster-node-state" || Code === "deploy") return `${Code} ${Subject}`;
  if (taskReasons.includes(Reason)) return `tasks ${Subject}`;
  if (Code === "cluster-probes") return `${Reason} ${Subject} ${[Args.nodes].flat().toSorted()}`;
  if (Code === "container" && Args.service !== undefined) return `${Reason} ${shortTaskName(Subject)}`;
  return `${Reason} ${Subject} ${isShared(Code) ? "" : Nodes}`;
}

/** Remembers when each finding was first seen, for as long as it is found every time. */
export class StartTimes {
  #times = new Map<string, string>();

  /** Gives each of `findings` its earliest known start. `now` is an RFC 3339 time in UTC, as are the results. */
  stamp<Item extends Finding & Partial<Reported>>(findings: readonly Item[], now: string) {
    const before = this.#times;
    this.#times = new Map();
    return findings.map((item) => {
      const key = `${item.Reason} ${identityOf({ Nodes: [], ...item })}`;
      const [Since = now] = [before.get(key) ?? now, item.Since ?? now].sort();
      this.#times.set(key, Since);
      return { ...item, Since };
    });
  }
}
