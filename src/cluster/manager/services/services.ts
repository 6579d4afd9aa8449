import { type ServiceSpec, type StackChange, TaskState } from "../../../api/index.ts";
import { deepEqual, findByPrefix, type Id, refuseShortId, WeftError } from "../../../core/index.ts";
import type { Store, StoreReader } from "../../../store/index.ts";
import type { TaskReport, TaskReports } from "../../protocol.ts";
import { statusFolders } from "../node-status.ts";
import { closedPortsKey, nodeFolder } from "../records.ts";
import { orchestrate } from "./orchestrate.ts";
import { deleteService, putService, rollBackService, type ServiceParts } from "./put-service.ts";
import { putStack, type StackRequest } from "./put-stack.ts";
import { ServiceLogs } from "./service-logs.ts";
import {
  hasEnded,
  mayReturn,
  type ServiceRecord,
  serviceFolder,
  servicesIn,
  type TaskRecord,
  taskFolder,
  taskKey,
  tasksIn,
  tasksOfNode,
} from "./service-records.ts";
import { type ServiceStatus, statusOf } from "./service-status.ts";
import type { TaskBoard } from "./task-board.ts";

/** The longest pause of the orchestrator, in ms. The orchestrator plans by the wall clock, which may jump. */
const longestPauseMs = 5000;

/** The services of the cluster and their tasks, as users and nodes change them. */
export class Services {
  readonly #store: Store;
  readonly #parts: ServiceParts;
  readonly logs: ServiceLogs;
  /** When {@link run} last began, in ms since 1970. */
  #leadsSince = 0;

  constructor(store: Store, parts: ServiceParts) {
    this.#store = store;
    this.#parts = parts;
    this.logs = new ServiceLogs(store, parts);
  }

  /** Returns all services. */
  all(): readonly ServiceRecord[] {
    return servicesIn(this.#store);
  }

  /** Returns all tasks, also ended ones. */
  tasks(): readonly TaskRecord[] {
    return tasksIn(this.#store);
  }

  /** Finds a service by its name, its id, or the beginning of its id. Throws SERVICE_NOT_FOUND and AMBIGUOUS_ID. */
  find(reference: string): ServiceRecord {
    return findIn(this.#store, reference);
  }

  /** Returns the status of each service, as listings show it. */
  status(services: readonly ServiceRecord[]): readonly ServiceStatus[] {
    return statusOf(this.#store, services);
  }

  /** Creates a service. Its tasks start soon after. Throws the errors of {@link putService}. */
  create(spec: ServiceSpec): Promise<ServiceRecord> {
    return this.#store.transact((transaction) => putService(transaction, this.#parts, spec));
  }

  /**
   * Changes a service. If the change concerns its tasks, they are replaced as `spec.Update` says. Throws SERVICE_NOT_FOUND,
   * SERVICE_CHANGED if its version is no longer `version`, and the errors of {@link putService}.
   */
  update(reference: string, spec: ServiceSpec, version: number): Promise<void> {
    return this.#store.transact((transaction) => {
      const service = findIn(transaction, reference);
      if (service.version !== version)
        throw new WeftError(
          "SERVICE_CHANGED",
          `service ${service.spec.Name} has changed meanwhile: look at it again, then repeat the update`,
        );
      putService(transaction, this.#parts, spec, service);
    });
  }

  /** Gives a service its former configuration. Throws SERVICE_NOT_FOUND, and the errors of {@link rollBackService}. */
  rollBack(reference: string): Promise<void> {
    return this.#store.transact((transaction) =>
      rollBackService(transaction, this.#parts, findIn(transaction, reference), ""),
    );
  }

  /** Removes a service. Its tasks end soon after. Throws SERVICE_NOT_FOUND. */
  remove(reference: string): Promise<void> {
    return this.#store.transact((transaction) => {
      const service = findIn(transaction, reference);
      refuseShortId("service", reference, service.spec.Name);
      deleteService(transaction, service);
    });
  }

  /** Creates or changes all networks and services of a stack, or none. Throws the errors of {@link putStack}. */
  deploy(stack: StackRequest): Promise<readonly StackChange[]> {
    return this.#store.transact((transaction) => putStack(transaction, this.#parts, stack));
  }

  /** Records what a node says about its tasks and ports. An ended task stays ended. */
  report(node: Id, { Tasks, ClosedPorts }: TaskReports): Promise<void> {
    return this.#store.transact((transaction) => {
      if (ClosedPorts !== undefined && !deepEqual(ClosedPorts, transaction.get(closedPortsKey(node)) ?? []))
        transaction.put(closedPortsKey(node), ClosedPorts);
      for (const report of Tasks) {
        const task = transaction.get(tasksOfNode(node) + report.Task) as TaskRecord | undefined; // only managers write this folder
        const changed = task && afterReport(task, report, this.#parts.clock.now());
        if (changed !== undefined) transaction.put(taskKey(changed), changed);
      }
    });
  }

  /** Makes the tasks match the services and the nodes, until `signal` fires. Throws the store's errors. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#parts;
    this.#leadsSince = clock.now();
    let due = 0;
    let pause = new AbortController();
    const wake = () => {
      due = 0;
      pause.abort();
    };
    const stops = [serviceFolder, taskFolder, nodeFolder, ...statusFolders].map((folder) =>
      this.#store.watch(folder, wake),
    );
    signal.addEventListener("abort", wake);
    try {
      while (!signal.aborted) {
        pause = new AbortController();
        if (due <= clock.now()) {
          const board = this.#decide(this.#store);
          due = board.due;
          if (board.hasChanges) await this.decide();
        }
        await clock
          .sleep(Math.max(0, Math.min(longestPauseMs, due - clock.now())), pause.signal)
          .catch(() => {}); // wake() was called
      }
    } finally {
      signal.removeEventListener("abort", wake);
      for (const stop of stops) stop();
    }
  }

  /** Makes the tasks match the services and the nodes once. Throws the store's errors. */
  decide(): Promise<void> {
    return this.#store.transact((transaction) => this.#decide(transaction).write(transaction, this.#parts));
  }

  #decide(reader: StoreReader): TaskBoard {
    return orchestrate(reader, {
      now: this.#parts.clock.now(),
      newId: this.#parts.newId,
      leadsSince: this.#leadsSince,
    });
  }
}

/** Returns a task as its node reports it, or undefined if the report says nothing new. Only a manager calls a task orphaned. */
function afterReport(task: TaskRecord, { State, Message }: TaskReport, now: number): TaskRecord | undefined {
  if (State === "orphaned") return undefined;
  const reported = { ...task, state: State, message: Message, changed: now };
  if (mayReturn(task)) {
    if (hasEnded(reported)) return { ...reported, wanted: "shutdown" }; // it has a successor already
    return State === "running" && !task.stillRuns ? { ...task, stillRuns: true } : undefined;
  }
  // A report that was under way for long must not take a task back to an earlier state.
  const isLater = TaskState.options.indexOf(State) > TaskState.options.indexOf(task.state);
  return isLater && !hasEnded(task) ? reported : undefined;
}

function findIn(reader: StoreReader, reference: string): ServiceRecord {
  const services = servicesIn(reader);
  const named = services.find(({ spec }) => spec.Name === reference);
  if (named !== undefined) return named;
  const id = findByPrefix(
    services.map((service) => service.id),
    reference,
  );
  const found = services.find((service) => service.id === id);
  if (found === undefined) throw new WeftError("SERVICE_NOT_FOUND", `service ${reference} not found`);
  return found;
}
