import type { AuthConfig, ServiceSpec, StackChange } from "../../api/index.ts";
import {
  addNetwork,
  type LeaderJob,
  type ManagerParts,
  nodeTable,
  statusTables,
  withFreeAddresses,
} from "../../cluster/index.ts";
import { machinesIn } from "../../containers/index.ts";
import {
  deepEqual,
  findByPrefix,
  type Id,
  newId,
  refuseShortId,
  WeftError,
  waitUntil,
} from "../../core/index.ts";
import type { Store, StoreReader, Transaction } from "../../store/index.ts";
import { fixedVips, taskAddresses } from "../fixed-addresses.ts";
import { type FilledTask, fillTask } from "../placeholders.ts";
import type { TaskReports } from "../protocol.ts";
import {
  closedPortTable,
  isBeingPrepared,
  type ServiceRecord,
  serviceTable,
  type TaskRecord,
  taskTable,
} from "../records.ts";
import { bindingTable, type Claims, claimTable, putClaims } from "../storage.ts";
import { Orchestrator } from "./orchestrator.ts";
import { deleteService, putService, rollbackService, type ServiceParts } from "./put-service.ts";
import { putStack, type StackRequest } from "./put-stack.ts";
import { forgetUnusedVersions, shareLogin } from "./service-secrets.ts";
import { type ServiceStatus, statusOfServices } from "./service-status.ts";
import { TaskIndex, templateFor } from "./task-index.ts";
import { recordReport } from "./task-reports.ts";
import { checkVolumePlacement } from "./volume-checks.ts";

/** The longest pause of the orchestrator, in ms. The orchestrator plans by the wall clock, which may jump. */
const checkClockEveryMs = 5000;
/** How long a leader whose host shuts down waits for the successors of its tasks, and how often it looks, in ms. */
const successorsMs = 5000;
const checkSuccessorsEveryMs = 200;

/** The services of each manager. Each instance indexes all tasks, so the callers of one manager share an instance. */
const ofManagers = new WeakMap<ManagerParts, Services>();

/** The services of the cluster and their tasks, as users and nodes change them. */
export class Services {
  readonly #manager: ManagerParts;
  readonly #store: Store;
  readonly #parts: ServiceParts;
  /** That of the last time in which this manager has led. */
  #orchestrator: Orchestrator | undefined;

  /** Reads all tasks. Throws STORE. */
  constructor(manager: ManagerParts, parts: Omit<ServiceParts, "index">) {
    this.#manager = manager;
    this.#store = manager.store;
    this.#parts = { ...parts, index: new TaskIndex(manager.store) };
  }

  /** Returns the services of a manager. */
  static of(manager: ManagerParts): Services {
    const services =
      ofManagers.get(manager) ??
      new Services(manager, {
        clock: manager.clock,
        newId: () => newId(manager.random),
        createNetwork: (transaction, request) => addNetwork(transaction, manager, request),
      });
    ofManagers.set(manager, services);
    return services;
  }

  /** Returns all services. */
  all(): readonly ServiceRecord[] {
    return serviceTable.list(this.#store);
  }

  /** Returns all tasks, also ended ones. */
  tasks(): readonly TaskRecord[] {
    return taskTable.list(this.#store);
  }

  get index(): TaskIndex {
    return this.#parts.index;
  }

  /** Returns a task with what it runs. */
  filled(task: TaskRecord): FilledTask {
    return fillTask(task, templateFor(this.#store, task), task.node && nodeTable.get(this.#store, task.node));
  }

  /** Finds a service by its name, its id, or the beginning of its id. Throws SERVICE_NOT_FOUND and AMBIGUOUS_ID. */
  find(reference: string): ServiceRecord {
    return findIn(this.#store, reference);
  }

  /** Returns the status of each service, as listings show it. */
  status(services = this.all()): readonly ServiceStatus[] {
    return statusOfServices(this.#store, this.index, services, this.#parts.clock.now());
  }

  /** Creates a service. Its tasks start soon after, and may pull with one of `logins`. Throws the errors of {@link putService}. */
  create(
    spec: ServiceSpec,
    logins: readonly AuthConfig[] = [],
    claims: Claims = new Map(),
  ): Promise<ServiceRecord> {
    return this.#change((transaction) => {
      putClaims(transaction, claims);
      const service = putService(transaction, this.#partsFor([spec]), spec);
      checkVolumePlacement(transaction, service);
      shareLogin(transaction, this.index, service, logins);
      return service;
    });
  }

  /**
   * Changes a service. If the change concerns its tasks, they are replaced as `spec.Update` says. Throws SERVICE_NOT_FOUND,
   * SERVICE_CHANGED if its version is no longer `version`, and the errors of {@link putService}.
   */
  update(
    reference: string,
    spec: ServiceSpec,
    version: number,
    logins: readonly AuthConfig[] = [],
    claims: Claims = new Map(),
  ): Promise<ServiceRecord> {
    return this.#change((transaction) => {
      const service = findIn(transaction, reference);
      if (service.version !== version)
        throw new WeftError(
          "SERVICE_CHANGED",
          `service ${service.spec.Name} has changed meanwhile: look at it again, then repeat the update`,
        );
      putClaims(transaction, claims);
      const updated = putService(transaction, this.#partsFor([spec]), spec, service);
      checkVolumePlacement(transaction, updated);
      shareLogin(transaction, this.index, updated, logins);
      return updated;
    });
  }

  /** Gives a service its former configuration. Throws SERVICE_NOT_FOUND, and the errors of {@link rollbackService}. */
  rollBack(reference: string): Promise<ServiceRecord> {
    return this.#change((transaction) => {
      const service = rollbackService(transaction, this.#parts, findIn(transaction, reference));
      checkVolumePlacement(transaction, service);
      return service;
    });
  }

  /** Removes a service. Its tasks end soon after. Throws SERVICE_NOT_FOUND. */
  remove(reference: string): Promise<void> {
    return this.#change((transaction) => {
      const service = findIn(transaction, reference);
      refuseShortId("service", reference, service.spec.Name);
      deleteService(transaction, service);
    });
  }

  /** Creates or changes all networks and services of a stack, or none. Throws the errors of {@link putStack}. */
  deploy(stack: StackRequest, claims: Claims = new Map()): Promise<readonly StackChange[]> {
    return this.#change((transaction) => {
      putClaims(transaction, claims);
      return putStack(transaction, this.#partsFor(stack.services), stack);
    });
  }

  /** Records what a node says about its tasks and ports. An ended task stays ended. */
  report(node: Id, { Tasks, ClosedPorts }: TaskReports): Promise<void> {
    return this.#store.transact((transaction) => {
      if (ClosedPorts !== undefined && !deepEqual(ClosedPorts, closedPortTable.get(transaction, node) ?? []))
        closedPortTable.put(transaction, node, ClosedPorts);
      for (const report of Tasks) recordReport(transaction, node, report, this.#parts.clock.now());
    });
  }

  /** Returns the job of a new leader that makes the tasks match the services and the nodes. `signal` fires when it no longer leads. */
  orchestratorJob(signal: AbortSignal): LeaderJob {
    const orchestrator = new Orchestrator(this.#store, this.#parts);
    this.#orchestrator = orchestrator;
    signal.addEventListener("abort", () => orchestrator.close());
    const run: LeaderJob["run"] = async (job) =>
      job.runAgainIn((await orchestrator.decideAll()) - this.#parts.clock.now());
    return {
      name: "tasks",
      pauseMs: checkClockEveryMs,
      watches: [serviceTable, taskTable, nodeTable, bindingTable, claimTable, ...statusTables],
      run,
    };
  }

  /** Moves the tasks of a leader that has said goodbye. Their successors may need addresses from this manager. */
  async handOver(reason: "restart" | "shutdown"): Promise<void> {
    await this.#orchestrator?.decideAll();
    const isPreparing = (task: TaskRecord) => task.spec.desiredState === "running" && isBeingPrepared(task);
    const times = { withinMs: successorsMs, everyMs: checkSuccessorsEveryMs };
    if (reason === "shutdown")
      await waitUntil(this.#parts.clock, times, () => !this.tasks().some(isPreparing));
  }

  /** Returns parts whose new networks do not hide the machines that these services name. The nodes tell of them only when tasks run. */
  #partsFor(specs: readonly ServiceSpec[]): ServiceParts {
    const machines = specs.flatMap(({ Container }) => machinesIn(Container));
    return {
      ...this.#parts,
      chosenAddresses: specs.flatMap((spec) => [...fixedVips(spec), ...taskAddresses(spec.Container)]),
      createNetwork: (transaction, request) =>
        this.#parts.createNetwork(transaction, { ...request, machines }),
    };
  }

  /** Runs a transaction that changes services. It may give them VIPs, and may leave versions of secrets without a use. */
  #change<T>(work: (transaction: Transaction) => T): Promise<T> {
    return withFreeAddresses(this.#manager, () =>
      this.#store.transact(
        (transaction) => {
          const result = work(transaction);
          forgetUnusedVersions(transaction);
          return result;
        },
        { afterWatchers: true },
      ),
    );
  }
}

function findIn(reader: StoreReader, reference: string): ServiceRecord {
  const services = serviceTable.list(reader);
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
