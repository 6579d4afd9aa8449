import type { Id } from "../../../core/index.ts";
import type { NodeRecord } from "../records.ts";
import { takesTasks } from "./constraints.ts";
import { filledSandbox } from "./placeholders.ts";
import { hasEnded, type ServiceRecord, type TaskRecord } from "./service-records.ts";
import type { OrchestratorFacts } from "./service-tasks.ts";
import type { TaskBoard } from "./task-board.ts";

/** How long a node that has rejected a task comes last for the same service, in ms. */
const avoidMs = 600_000;

/** Gives each waiting task the node that has the fewest tasks of its service, and among equal ones the fewest at all. */
export function place(
  board: TaskBoard,
  nodes: readonly NodeRecord[],
  services: readonly ServiceRecord[],
  { isLost }: Pick<OrchestratorFacts, "isLost">,
): void {
  const known = new Map(services.map((service) => [service.id, service]));
  const load = new NodeLoad(board);
  const open = nodes.filter(({ id }) => !isLost(id));
  for (const task of board.all) {
    const service = known.get(task.service);
    if (service === undefined || task.state !== "pending" || task.wanted !== "running") continue;
    const former = task.after === undefined ? undefined : board.get(task.after);
    if (former !== undefined && !hasEnded(former)) continue;
    if (task.notBefore > board.now) {
      board.lookAgainAt(task.notBefore);
      continue;
    }
    const fitting = open.filter(
      (node) => (task.onlyNode ?? node.id) === node.id && takesTasks(service, node),
    );
    const free = fitting.filter(({ id }) => load.hasPortsFor(id, task));
    const [best] = free.toSorted(
      (a, b) =>
        load.rejectedAt(a.id, task) - load.rejectedAt(b.id, task) ||
        load.count(a.id, task.service) - load.count(b.id, task.service) ||
        load.count(a.id) - load.count(b.id) ||
        a.number - b.number,
    );
    if (best === undefined) {
      const reason = fitting.length === 0 ? "fulfils its constraints" : "has its published ports free";
      board.change(task, { message: `no node that takes tasks ${reason}` });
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

/** Counts what runs on each node. */
class NodeLoad {
  readonly #counts = new Map<string, number>();
  readonly #ports = new Set<string>();
  readonly #rejections = new Map<string, number>();

  constructor(board: TaskBoard) {
    for (const task of board.all) if (task.node !== undefined && !hasEnded(task)) this.add(task.node, task);
    for (const { state, node, service, version, changed } of board.all)
      if (state === "rejected" && board.now - changed < avoidMs)
        this.#rejections.set(`${node} ${service} ${version}`, changed);
  }

  /** Returns when a node has lately rejected such a task, in ms since 1970, or 0. The node may lack the program or the port. */
  rejectedAt(node: Id, { service, version }: TaskRecord): number {
    return this.#rejections.get(`${node} ${service} ${version}`) ?? 0;
  }

  add(node: Id, { service, ports, wanted }: TaskRecord): void {
    for (const key of wanted === "running" ? [node, `${node} ${service}`] : [])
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
