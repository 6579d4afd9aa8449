import type { ServicePort } from "../../api/index.ts";
import { type Id, memoize, selectorsMayOverlap } from "../../core/index.ts";
import {
  hasEnded,
  mayReturn,
  type TaskCounts,
  type TaskRecord,
  type TaskTemplate,
} from "../model/records.ts";
import { publishedText } from "./allocate-ports.ts";

/** Tracks the resources that tasks use on each node. */
export class NodeLoad {
  readonly #base: NodeLoad | undefined;
  /** Usage by resource, then by node. */
  readonly #amounts = new Map<string, Map<Id, number>>();
  /** The distinct `HostAddress` values of all host-mode ports. A cluster has only a few. */
  readonly #selectors: Set<string | undefined>;

  /** If `base` is given, this instance tracks changes on top of it and leaves it unmodified. */
  constructor(base?: NodeLoad) {
    this.#base = base;
    this.#selectors = base === undefined ? new Set() : base.#selectors; // shared; stale entries are harmless
  }

  /** Adds a task's usage, or subtracts it if `sign` is -1. */
  count(task: TaskRecord, template: TaskTemplate, sign: 1 | -1): void {
    const { node } = task;
    const { desiredState } = task.spec;
    const { reserved } = template;
    if (node === undefined || (hasEnded(task) && !mayReturn(task))) return;
    for (const names of backendNamesOf(template).values()) this.#add(names[desiredState], node, sign);
    if (hasEnded(task)) return;
    if (desiredState === "running") this.#add("tasks", node, sign);
    if (task.status.state === "assigned") this.#add("unaccepted", node, sign);
    for (const port of template.ports) {
      this.#add(publishedText(port), node, sign);
      this.#selectors.add(port.HostAddress);
    }
    if (reserved === undefined) return;
    this.#add("memory", node, sign * reserved.Memory);
    this.#add("processors", node, sign * reserved.NanoCpus);
  }

  /** Returns the number of tasks that should be running on a node. */
  tasks(node: Id): number {
    return this.#amount("tasks", node);
  }

  /** Whether a node has yet to accept a task that was assigned to it. */
  hasBacklog(node: Id): boolean {
    return this.#amount("unaccepted", node) > 0;
  }

  /** Whether a task on the node has a host-mode port that could conflict with `port`. */
  hasPort(node: Id, port: ServicePort): boolean {
    return [...this.#selectors].some(
      (HostAddress) =>
        this.#amount(publishedText({ ...port, HostAddress }), node) > 0 &&
        selectorsMayOverlap(HostAddress, port.HostAddress),
    );
  }

  /** Returns the memory (bytes) or CPU (nanoCPUs) reserved by a node's tasks. */
  reserved(node: Id, what: "memory" | "processors"): number {
    return this.#amount(what, node);
  }

  /** Returns how many backends a node may publish for a service on a network. Undefined if none. */
  backends(template: TaskTemplate, network: Id, node: Id): TaskCounts | undefined {
    const { running = "", shutdown = "" } = backendNamesOf(template).get(network) ?? {};
    const [serving, stopping] = [this.#amount(running, node), this.#amount(shutdown, node)];
    return serving + stopping === 0 ? undefined : { serving, stopping };
  }

  #amount(what: string, node: Id): number {
    return (this.#amounts.get(what)?.get(node) ?? 0) + (this.#base ? this.#base.#amount(what, node) : 0);
  }

  #add(what: string, node: Id, amount: number): void {
    const amounts = this.#amounts.get(what) ?? new Map<Id, number>();
    const sum = (amounts.get(node) ?? 0) + amount;
    if (sum === 0) amounts.delete(node);
    else amounts.set(node, sum);
    if (amounts.size === 0) this.#amounts.delete(what);
    else this.#amounts.set(what, amounts);
  }
}

/** Backend counter keys by network and desired state. Reusing strings speeds up Map lookups. */
type BackendNames = ReadonlyMap<Id, Readonly<Record<TaskRecord["spec"]["desiredState"], string>>>;
const backendNamesOf = memoize(({ service, networks }: TaskTemplate): BackendNames => {
  const namesOn = (id: Id) => ({
    running: `serving ${service} ${id}`,
    shutdown: `stopping ${service} ${id}`,
  });
  return new Map(networks.map((id) => [id, namesOn(id)]));
});
