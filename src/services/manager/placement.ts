import type { NodeRecord } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import { hasEnded, mayReturn, type ServiceRecord, type TaskRecord } from "../records.ts";
import { takesTasks } from "./constraints.ts";
import { filledSandbox } from "./placeholders.ts";
import { slotKey } from "./service-tasks.ts";
import { isIgnored } from "./silent-nodes.ts";
import type { TaskBoard } from "./task-board.ts";

/** How long a node that has rejected a task comes last for the same service, in ms. */
const avoidMs = 600_000;

/** Gives each waiting task the node that has the fewest tasks of its service, and among equal ones the fewest at all. */
export function place(
  board: TaskBoard,
  nodes: readonly NodeRecord[],
  services: readonly ServiceRecord[],
): void {
  const known = new Map(services.map((service) => [service.id, service]));
  const load = new NodeLoad(board);
  const isReady = (node: Id | undefined) => node !== undefined && board.statusOf(node).state === "ready";
  // A node that has just returned says in a moment whether its orphans still run.
  const slotOf = (task: TaskRecord) => `${task.service} ${slotKey(task)}`;
  const undecided = new Set(board.all.filter((task) => mayReturn(task) && isReady(task.node)).map(slotOf));
  for (const task of board.all) {
    const service = known.get(task.service);
    if (service === undefined || task.state !== "pending" || task.desiredState !== "running") continue;
    const former = task.after === undefined ? undefined : board.get(task.after);
    const isEnding =
      former !== undefined && !hasEnded(former) && isReady(former.node) && !isIgnored(former, board.now);
    if (isEnding || undecided.has(slotOf(task))) continue;
    if (task.notBefore > board.now) {
      board.lookAgainAt(task.notBefore);
      continue;
    }
    const fitting = nodes.filter(
      (node) => (task.onlyNode ?? node.id) === node.id && takesTasks(service, node),
    );
    const ready = fitting.filter(({ id }) => isReady(id));
    const free = ready.filter(({ id }) => load.hasPortsFor(id, task));
    const [best] = free.toSorted(
      (a, b) =>
        load.rejectedAt(a.id, task) - load.rejectedAt(b.id, task) ||
        load.count(a.id, task.service) - load.count(b.id, task.service) ||
        load.count(a.id) - load.count(b.id) ||
        a.number - b.number,
    );
    if (best === undefined) {
      board.change(task, { message: whyUnplaced(board, fitting, ready) });
      continue;
    }
    board.change(task, {
      node: best.id,
      state: "assigned",
      message: "",
      sandbox: filledSandbox({ service, task, node: best }),
    });
    load.add(best.id, task);
  }
}

function whyUnplaced(board: TaskBoard, [first]: readonly NodeRecord[], ready: readonly NodeRecord[]): string {
  if (first === undefined) return "no node that takes tasks fulfils its constraints";
  if (ready.length > 0) return "no node that takes tasks has its published ports free";
  const { state, reason } = board.statusOf(first.id);
  return `no node that fulfils its constraints is ready: node ${first.hostname} is ${state}: ${reason}`;
}

/** Counts what runs on each node. */
class NodeLoad {
  readonly #counts = new Map<string, number>();
  readonly #ports = new Set<string>();
  readonly #rejections = new Map<string, number>();

  constructor(board: TaskBoard) {
    for (const task of board.all) if (task.node !== undefined && !hasEnded(task)) this.add(task.node, task);
    for (const task of board.all) {
      const { state, node, service, version, changed } = task;
      if ((state === "rejected" && board.now - changed < avoidMs) || isIgnored(task, board.now))
        this.#rejections.set(`${node} ${service} ${version}`, changed);
    }
  }

  /** Returns when a node has lately rejected such a task, in ms since 1970, or 0. The node may lack the program or the port. */
  rejectedAt(node: Id, { service, version }: TaskRecord): number {
    return this.#rejections.get(`${node} ${service} ${version}`) ?? 0;
  }

  add(node: Id, { service, ports, desiredState }: TaskRecord): void {
    for (const key of desiredState === "running" ? [node, `${node} ${service}`] : [])
      this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1);
    for (const { Published, Protocol } of ports) this.#ports.add(`${node} ${Published} ${Protocol}`);
  }

  /** Returns how many tasks a node has, of one service or at all. */
  count(node: Id, service?: Id): number {
    return this.#counts.get(service === undefined ? node : `${node} ${service}`) ?? 0;
  }

  hasPortsFor(node: Id, { ports }: TaskRecord): boolean {
    return ports.every(({ Published, Protocol }) => !this.#ports.has(`${node} ${Published} ${Protocol}`));
  }
}
