import type {
  Created,
  Filters,
  LogQuery,
  Service,
  ServiceOperations,
  ServiceSpec,
  StackChange,
  StackSpec,
  Task,
  TaskOutput,
} from "../api/index.ts";
import { filterBy, hasLabel, identityKeys, wordKey } from "../api/index.ts";
import type { ClusterNode } from "../cluster/index.ts";
import { checkCapabilities, checkRequest, namespacesOf } from "../containers/index.ts";
import { type Clock, type Id, namingPart, parseTime, timeText, WeftError } from "../core/index.ts";
import { overlayRequest } from "../networks/index.ts";
import { sandboxRequest } from "./agent/runtime-executor.ts";
import { serviceWarnings } from "./manager/service-warnings.ts";
import { Services } from "./manager/services.ts";
import { type ServiceRecord, taskTable } from "./records.ts";
import { removeStack } from "./remove-stack.ts";
import { findTasks, taskViews } from "./task-list.ts";
import { tasksCalled } from "./task-names.ts";

/** The operations on the services of the cluster. They need a manager. */
export class HostServices implements ServiceOperations {
  readonly #node: ClusterNode;
  readonly #clock: Clock;

  constructor(node: ClusterNode, clock: Clock) {
    this.#clock = clock;
    this.#node = node;
  }

  async createService(spec: ServiceSpec): Promise<Created> {
    const services = this.#services;
    const warnings = checkSandbox(spec);
    return this.#withWarnings(await services.create(spec), warnings);
  }

  async services(filters: Filters): Promise<readonly Service[]> {
    const services = this.#services;
    const passes = filterBy<ServiceRecord & { readonly name: string }>(filters, {
      ...identityKeys,
      label: ({ spec }, value) => hasLabel(spec.Labels, value),
      mode: wordKey("mode", ["replicated", "global"], ({ spec }) => spec.Mode),
    });
    const found = services
      .all()
      .filter((service) => passes({ ...service, name: service.spec.Name }))
      .sort((a, b) => (a.spec.Name < b.spec.Name ? -1 : 1));
    return this.#views(found);
  }

  async service(reference: string): Promise<Service> {
    const services = this.#services;
    return this.#views([services.find(reference)])[0] as Service; // one view for each service
  }

  async tasks(reference: string): Promise<readonly Task[]> {
    const { id } = this.#services.find(reference);
    return taskViews(this.#node, taskTable.find(this.#node.manager.store, "service", id));
  }

  async clusterTasks(filters: Filters): Promise<readonly Task[]> {
    return taskViews(this.#node, findTasks(this.#node, filters));
  }

  async *serviceLogs(
    reference: string,
    { tail, since, follow, signal }: LogQuery,
  ): AsyncIterable<TaskOutput> {
    const services = this.#services;
    const isService = services.all().some(({ spec }) => spec.Name === reference);
    const [task] = isService ? [] : tasksCalled(services.tasks(), reference);
    const request = {
      service: task?.service ?? services.find(reference).id,
      manager: this.#node.records.joined.node,
      follow,
      tail,
      since: since === undefined ? undefined : parseTime("since", since, this.#clock.now()),
    };
    for await (const line of services.logs.read(request, signal)) {
      // The reference may name one task or one slot, and a slot gets new tasks.
      const isWanted =
        task === undefined || line.Task === task.name || `${line.Task}.`.startsWith(`${reference}.`);
      if (isWanted) yield line;
    }
  }

  async updateService(reference: string, spec: ServiceSpec, version: number): Promise<Created> {
    const services = this.#services;
    const warnings = checkSandbox(spec);
    await services.update(reference, spec, version);
    return this.#withWarnings(services.find(reference), warnings);
  }

  rollBackService(reference: string): Promise<void> {
    return this.#services.rollBack(reference);
  }

  removeService(reference: string): Promise<void> {
    return this.#services.remove(reference);
  }

  async deployStack(
    name: string,
    { Networks, Services: specs, Prune }: StackSpec,
  ): Promise<readonly StackChange[]> {
    const services = this.#services;
    for (const spec of specs) namingPart("service", spec.Name, () => checkSandbox(spec));
    return services.deploy({
      name,
      networks: Networks.map(overlayRequest),
      services: specs,
      prune: Prune,
    });
  }

  removeStack(name: string, signal: AbortSignal): Promise<readonly StackChange[]> {
    return removeStack(this.#node, this.#clock, name, signal);
  }

  /** Throws NOT_IN_CLUSTER, NOT_A_MANAGER and NO_QUORUM. */
  get #services(): Services {
    return Services.of(this.#node.manager);
  }

  #withWarnings(service: ServiceRecord, warnings: readonly string[]): Created {
    return { Id: service.id, Warnings: [...warnings, ...serviceWarnings(this.#node.manager.store, service)] };
  }

  #views(services: readonly ServiceRecord[]): readonly Service[] {
    const { manager } = this.#node;
    const networks = new Map(manager.overlays().map(({ id, name }) => [id, name]));
    return this.#services.status(services).map(({ update, ...service }) => ({
      Id: service.id,
      Created: timeText(service.created),
      Updated: timeText(service.updated),
      Version: service.version,
      Spec: service.spec,
      Running: service.running,
      Desired: service.desired,
      VirtualIPs: Object.fromEntries(
        service.virtuals.map(({ network, vips }) => [networks.get(network), vips]),
      ),
      Settled: service.isSettled,
      ClosedPorts: [...service.closedPorts],
      Problems: [...service.problems],
      ...(update && {
        UpdateStatus: { State: update.state, Message: update.message, Changed: timeText(update.changed) },
      }),
    }));
  }
}

/**
 * Refuses options with which no node could run a task, and returns warnings. Throws INVALID_OPTION and the errors of
 * {@link checkRequest}.
 */
export function checkSandbox({ Name: name, Sandbox, Image, Ports }: ServiceSpec): string[] {
  const sandbox = { ...Sandbox, Command: { ...Sandbox.Command, Args: ["program"] } }; // an image may bring its own program
  const config = sandboxRequest({ name, sandbox, ports: [] });
  checkRequest({ id: "0".repeat(64) as Id, config }); // no container gets this id
  if (namespacesOf(config).userNamespace !== true) return [];
  if (Image !== undefined)
    return [
      "with NET_ADMIN, a task can enter every network on its node, unless the engine there uses user namespaces: see SECURITY.md",
    ];
  if (Ports.some(({ Mode }) => Mode === "ingress")) {
    throw new WeftError(
      "INVALID_OPTION",
      "a task with NET_ADMIN cannot answer through the routing mesh, because it has a user namespace of its own: publish with mode=host",
    );
  }
  return checkCapabilities(config, config);
}
