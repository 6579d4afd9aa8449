import type { NodeRecord } from "../../cluster/index.ts";
import { Heap, type Id } from "../../core/index.ts";
import { hasEnded, mayReturn, type TaskRecord } from "../records.ts";
import { takesTasks } from "./constraints.ts";
import { type Demand, lackOf } from "./node-filters.ts";
import type { KnownNode } from "./node-index.ts";
import { ServiceSpread } from "./service-spread.ts";
import { isIgnored } from "./silent-nodes.ts";
import type { ServiceSlot } from "./slot.ts";
import type { TaskBoard } from "./task-board.ts";
import { byAge } from "./task-index.ts";

/** Gives each waiting task the node that has the fewest tasks of its service, and among equal ones the fewest at all. */
export function place(board: TaskBoard): void {
  const waiting = board.serviceSlots.flatMap((slot) =>
    slot.tasks.filter((task) => mayStart(slot, task)).map((task) => ({ slot, task })),
  );
  const spreads = new Map<Id, ServiceSpread>();
  const rankings = new Map<string, Ranking>();
  for (const { slot, task } of waiting.sort((a, b) => byAge(a.task, b.task))) {
    const { service } = slot;
    const spread = spreads.get(service.id) ?? new ServiceSpread(board.tasksBySlot(service.id), board);
    spreads.set(service.id, spread);
    const kind = `${task.spec.template} ${task.spec.version} ${task.onlyNode}`;
    const ranking =
      rankings.get(kind) ??
      new Ranking(board, task, { service, template: board.templateOf(task), load: board.load, spread });
    rankings.set(kind, ranking);

    const node = ranking.best()?.id;
    if (node === undefined) {
      const message = ranking.whyNone() + remedyFor(slot);
      slot.setStatus(task, { message, refusedVersion: service.version });
      slot.waitsFor += `${task.spec.template} ${message}\n`;
      continue;
    }
    const hasLogin = board.hasLogin(service.id) || undefined;
    const assigned = slot.assign(task, node, { hasLogin });
    spread.add(assigned, slot.tasks);
  }
}

/** Whether a task waits for nothing but a node. */
function mayStart(slot: ServiceSlot, task: TaskRecord): boolean {
  const { cluster, tasks } = slot;
  if (task.status.state !== "pending" || task.spec.desiredState !== "running") return false;
  const isEnding = (one: TaskRecord) =>
    one.id === task.spec.after && !hasEnded(one) && !isIgnored(one, cluster);
  // A node that has just returned says in a moment whether its orphans still run.
  if (tasks.some((one) => (isEnding(one) || mayReturn(one)) && cluster.isReady(one.node))) return false;
  slot.lookAgainAt(task.spec.notBefore);
  return task.spec.notBefore <= cluster.now;
}

function remedyFor({ cluster, service, wanted }: ServiceSlot): string {
  const isInTheWay = (task: TaskRecord) => {
    const node = cluster.node(task.node);
    return !hasEnded(task) && node !== undefined && cluster.isReady(node.id) && takesTasks(service, node);
  };
  return wanted.some(isInTheWay)
    ? ", and the task that it replaces still runs: use --update-order stop-first"
    : "";
}

/** A node with what decides its turn. The first number that differs counts, and the smaller one wins. */
interface Candidate {
  readonly node: NodeRecord;
  readonly rank: readonly number[];
}

/** The nodes that may take tasks like one task, the best first. */
class Ranking {
  readonly #version: number;
  readonly #demand: Demand;
  /** The nodes that take tasks, and fulfil the constraints. */
  readonly #fitting: readonly KnownNode[];
  /** A node's rank only gets worse during a decision. So an entry may be too good, and it is corrected when it comes first. */
  readonly #heap = new Heap<Candidate>((a, b) => compareRanks(a.rank, b.rank));
  #whyNone: string | undefined;

  constructor(board: TaskBoard, { onlyNode, spec: { version } }: TaskRecord, demand: Demand) {
    this.#version = version;
    this.#demand = demand;
    const { all } = board.index.nodes;
    const nodes = onlyNode === undefined ? [...all.values()] : [all.get(onlyNode) ?? []].flat();
    this.#fitting = nodes.filter(({ node }) => takesTasks(demand.service, node));
    for (const { node } of this.#fitting.filter(isReady)) this.#heap.push({ node, rank: this.#rankOf(node) });
  }

  /** Returns the best node that passes all filters. */
  best(): NodeRecord | undefined {
    for (let first = this.#heap.least; first !== undefined; first = this.#heap.least) {
      const { node } = first;
      const [rank, passes] = [this.#rankOf(node), lackOf(node, this.#demand) === undefined];
      if (passes && compareRanks(rank, first.rank) === 0) return node;
      this.#heap.pop();
      if (passes) this.#heap.push({ node, rank });
    }
    return undefined;
  }

  /** Says why {@link best} has found no node. */
  whyNone(): string {
    this.#whyNone ??= this.#explain();
    return this.#whyNone;
  }

  #explain(): string {
    const [first] = this.#fitting.toSorted((a, b) => a.node.number - b.node.number);
    if (first === undefined) return "no node that takes tasks fulfils its constraints";
    const lacks = new Set(this.#fitting.filter(isReady).map(({ node }) => lackOf(node, this.#demand)));
    if (lacks.size > 0) return `no node that takes tasks ${[...lacks].sort().join(" and ")}`;
    const { node, status } = first;
    return `no node that fulfils its constraints is ready: node ${node.hostname} is ${status.state}: ${status.reason}`;
  }

  #rankOf({ id, number }: NodeRecord): Candidate["rank"] {
    const { spread, load } = this.#demand;
    const version = this.#version;
    return [
      Number(spread.isAvoided(id, version)),
      spread.count(id),
      spread.rejectedAt(id, version),
      load.tasks(id),
      number,
    ];
  }
}

function isReady({ status }: KnownNode): boolean {
  return status.state === "ready";
}

function compareRanks(a: Candidate["rank"], b: Candidate["rank"]): number {
  for (let at = 0; at < a.length; at++) if (a[at] !== b[at]) return (a[at] ?? 0) - (b[at] ?? 0);
  return 0;
}
