import type { Reservations } from "../../api/index.ts";
import type { NodeRecord } from "../../cluster/index.ts";
import { byteSizeText, type Id } from "../../core/index.ts";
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
    const free = ready.filter((node) => load.lackOf(node, task, service) === undefined);
    const [best] = free.toSorted(
      (a, b) =>
        Number(load.isAvoided(a.id, task)) - Number(load.isAvoided(b.id, task)) ||
        load.count(a.id, task.service) - load.count(b.id, task.service) ||
        load.rejectedAt(a.id, task) - load.rejectedAt(b.id, task) ||
        load.count(a.id) - load.count(b.id) ||
        a.number - b.number,
    );
    if (best === undefined) {
      const lacks = new Set(ready.flatMap((node) => load.lackOf(node, task, service) ?? []));
      board.change(task, { message: whyUnplaced(board, task, fitting, ready, lacks) });
      continue;
    }
    board.change(task, {
      node: best.id,
      state: "assigned",
      message: "",
      sandbox: filledSandbox({ service, task, node: best }),
      ...(board.hasLogin(service.id) && { hasLogin: true }),
    });
    load.add(best.id, task);
  }
}

function whyUnplaced(
  board: TaskBoard,
  task: TaskRecord,
  [first]: readonly NodeRecord[],
  ready: readonly NodeRecord[],
  lacks: ReadonlySet<string>,
): string {
  if (first === undefined) return "no node that takes tasks fulfils its constraints";
  const isInTheWay = (other: TaskRecord) =>
    slotKey(other) === slotKey(task) &&
    other.desiredState === "running" &&
    !hasEnded(other) &&
    ready.some(({ id }) => id === other.node);
  const remedy = board.of(task.service).some(isInTheWay)
    ? ", and the task that it replaces still runs: use --update-order stop-first"
    : "";
  if (ready.length > 0) return `no node that takes tasks ${[...lacks].sort().join(" and ")}${remedy}`;
  const { state, reason } = board.statusOf(first.id);
  return `no node that fulfils its constraints is ready: node ${first.hostname} is ${state}: ${reason}`;
}

function slotOf(task: TaskRecord): string {
  return `${task.service} ${slotKey(task)}`;
}

/** Returns what tasks with the same configuration have in common. */
function kindOf({ service, version }: TaskRecord): string {
  return `${service} ${version}`;
}

/**
 * A node that has rejected a task and then runs one shows that the cause has changed. So all earlier rejections say nothing any more:
 * the cause may be gone on the other nodes too.
 */
function forgetOutdated(rejections: Map<Id | undefined, number>, running: readonly TaskRecord[]): void {
  const recoveries = [...rejections].flatMap(([node, rejected]) => {
    const starts = running.filter((task) => task.node === node && task.changed > rejected);
    return starts.length === 0 ? [] : Math.min(...starts.map(({ changed }) => changed));
  });
  const lastRecovery = Math.max(0, ...recoveries);
  for (const [node, rejected] of rejections) if (rejected < lastRecovery) rejections.delete(node);
}

/** Counts what runs on each node. */
class NodeLoad {
  readonly #counts = new Map<string, number>();
  readonly #ports = new Set<string>();
  readonly #reserved = new Map<Id, Reservations>();
  /** When each node has last rejected a task, by {@link kindOf} and node. */
  readonly #rejections = new Map<string, Map<Id | undefined, number>>();
  /** Whether a node has got a task to run, by node and {@link kindOf}. Absent while it has none. */
  readonly #hasStarted = new Map<string, boolean>();
  /** The `serviceVersion` of each slot's newest task that should run. During a start-first update, an older one runs too, but it will go. */
  readonly #versions = new Map<string, number>();

  constructor(board: TaskBoard) {
    for (const task of board.all.filter((one) => one.desiredState === "running" && !hasEnded(one)))
      this.#versions.set(slotOf(task), Math.max(task.serviceVersion, this.#versions.get(slotOf(task)) ?? 0));
    for (const task of board.all) if (task.node !== undefined && !hasEnded(task)) this.add(task.node, task);
    for (const task of board.all) {
      const { state, node, changed } = task;
      if ((state === "rejected" && board.now - changed < avoidMs) || isIgnored(task, board.now))
        this.#rejections.set(
          kindOf(task),
          (this.#rejections.get(kindOf(task)) ?? new Map()).set(node, changed),
        );
    }
    for (const [kind, rejections] of this.#rejections)
      forgetOutdated(
        rejections,
        board.all.filter((task) => task.state === "running" && kindOf(task) === kind),
      );
  }

  /** Returns when a node has lately rejected such a task, in ms since 1970, or 0. The node may lack the program or the port. */
  rejectedAt(node: Id, task: TaskRecord): number {
    return this.#rejections.get(kindOf(task))?.get(node) ?? 0;
  }

  /**
   * Whether a node comes last for a task. After rejections, a node that still tries its first such task is no better than those that
   * have rejected one. Otherwise it would get all tasks, also if the cause is gone everywhere.
   */
  isAvoided(node: Id, task: TaskRecord): boolean {
    const rejections = this.#rejections.get(kindOf(task));
    if (rejections === undefined) return false;
    return rejections.has(node) || this.#hasStarted.get(`${node} ${kindOf(task)}`) === false;
  }

  add(node: Id, task: TaskRecord): void {
    const { service, ports, desiredState, state } = task;
    const count = (key: string) => this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1);
    if (desiredState === "running") {
      count(node);
      if (task.serviceVersion === this.#versions.get(slotOf(task))) count(`${node} ${service}`);
    }
    for (const { Published, Protocol } of ports) this.#ports.add(`${node} ${Published} ${Protocol}`);
    if (task.reserved !== undefined) this.#reserved.set(node, this.#reservedWith(node, task.reserved));
    const key = `${node} ${kindOf(task)}`;
    this.#hasStarted.set(key, this.#hasStarted.get(key) === true || state === "running");
  }

  /** Returns how many tasks a node has at all, or how many of one service it will keep. */
  count(node: Id, service?: Id): number {
    return this.#counts.get(service === undefined ? node : `${node} ${service}`) ?? 0;
  }

  /** Returns what a node would need for a task, as the end of a sentence about a node. Undefined if the task fits. */
  lackOf(
    { id, machine }: NodeRecord,
    { ports, reserved }: TaskRecord,
    service: ServiceRecord,
  ): string | undefined {
    if (ports.some(({ Published, Protocol }) => this.#ports.has(`${id} ${Published} ${Protocol}`)))
      return "has its published ports free";
    const most = service.spec.MaxReplicasPerNode;
    if (most > 0 && this.count(id, service.id) >= most)
      return `is below the limit of ${most} replicas per node`;
    if (reserved === undefined || machine === undefined) return undefined;
    const { Memory, NanoCpus } = this.#reservedWith(id, reserved);
    if (Memory > machine.memory) return `has ${byteSizeText(reserved.Memory)} of memory left to reserve`;
    return NanoCpus > machine.cpus * 1e9 ? `has ${reserved.NanoCpus / 1e9} CPUs left to reserve` : undefined;
  }

  #reservedWith(node: Id, more: Reservations): Reservations {
    const { Memory = 0, NanoCpus = 0 } = this.#reserved.get(node) ?? {};
    return { Memory: Memory + more.Memory, NanoCpus: NanoCpus + more.NanoCpus };
  }
}
