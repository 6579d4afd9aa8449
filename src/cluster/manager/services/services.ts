import { type ServiceSpec, type StackChange, TaskState } from "../../../api/index.ts";
import { deepEqual, findByPrefix, type Id, refuseShortId, WeftError } from "../../../core/index.ts";
import type { Store, StoreReader } from "../../../store/index.ts";
import type { TaskReports } from "../../protocol.ts";
import { closedPortsKey, nodeFolder, nodesIn } from "../records.ts";
import { orchestrate } from "./orchestrate.ts";
import { deleteService, putService, rollBackService, type ServiceParts } from "./put-service.ts";
import { putStack, type StackRequest } from "./put-stack.ts";
import { ServiceLogs } from "./service-logs.ts";
import {
  hasEnded,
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

/** How often the manager looks for nodes that no longer answer, in ms. */
const lookEveryMs = 500;
/** How long a node has been silent when its tasks are started elsewhere, in ms. */
const lostAfterMs = 7000;
/** How long after its start the manager takes no node for lost, in ms: it has to find them first. */
const graceMs = 15_000;

/** The services of the cluster and their tasks, as users and nodes change them. */
export class Services {
  readonly #store: Store;
  readonly #parts: ServiceParts;
  readonly logs: ServiceLogs;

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

  /** Returns how services are. `isAlive` says which nodes answer. */
  status(services: readonly ServiceRecord[], isAlive: (node: Id) => boolean): readonly ServiceStatus[] {
    return statusOf(this.#store, services, isAlive);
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
      for (const { Task, State, Message } of Tasks) {
        const task = transaction.get(tasksOfNode(node) + Task) as TaskRecord | undefined; // only managers write this folder
        // A report that was under way for long must not take a task back to an earlier state.
        if (
          task === undefined ||
          hasEnded(task) ||
          TaskState.options.indexOf(State) <= TaskState.options.indexOf(task.state)
        )
          continue;
        transaction.put(taskKey(task), {
          ...task,
          state: State,
          message: Message,
          changed: this.#parts.clock.now(),
        });
      }
    });
  }

  /** Makes the tasks match the services, until `signal` fires. `isAlive` says which nodes answer. Throws the store's errors. */
  async run(isAlive: (node: Id) => boolean, signal: AbortSignal): Promise<void> {
    const { clock, newId } = this.#parts;
    const findLost = this.#lostNodes(isAlive);
    let lost: readonly Id[] = [];
    let due = 0;
    let pause = new AbortController();
    const wake = () => {
      due = 0;
      pause.abort();
    };
    const stops = [serviceFolder, taskFolder, nodeFolder].map((folder) => this.#store.watch(folder, wake));
    signal.addEventListener("abort", wake);
    try {
      while (!signal.aborted) {
        pause = new AbortController();
        const former = lost;
        lost = findLost();
        if (due <= clock.now() || !deepEqual(lost, former)) {
          const facts = { now: clock.now(), isLost: (node: Id) => lost.includes(node), newId };
          const board = orchestrate(this.#store, facts);
          due = board.due;
          if (board.hasChanges)
            await this.#store.transact((transaction) =>
              orchestrate(transaction, { ...facts, now: clock.now() }).write(transaction, this.#parts),
            );
        }
        await clock
          .sleep(Math.max(0, Math.min(lookEveryMs, due - clock.now())), pause.signal)
          .catch(() => {}); // wake() was called
      }
    } finally {
      signal.removeEventListener("abort", wake);
      for (const stop of stops) stop();
    }
  }

  /** Returns a function that finds the nodes whose tasks have to run elsewhere. It has to be called regularly. */
  #lostNodes(isAlive: (node: Id) => boolean): () => readonly Id[] {
    const { clock } = this.#parts;
    let deadlines = new Map<Id, number>();
    return () => {
      const now = clock.monotonic();
      deadlines = new Map(
        nodesIn(this.#store).map(({ id }) => [
          id,
          isAlive(id) ? now + lostAfterMs : (deadlines.get(id) ?? now + graceMs),
        ]),
      );
      return [...deadlines].filter(([, deadline]) => deadline < now).map(([id]) => id);
    };
  }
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
