import { createReadStream } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import os from "node:os";
import { join } from "node:path";
import {
  type Capacity,
  type Container,
  type ContainerConsole,
  type ContainerProcess,
  type ContainerSummary,
  type DriftItem,
  enumFilter,
  type FilterKeys,
  type Filters,
  type Finding,
  filterBy,
  flagFilter,
  type HostOperations,
  hasLabel,
  type Info,
  identityKeys,
  type LogQuery,
  type Plan,
  type PlanRequest,
  parsePorts,
  type RepairReport,
  type Version,
  type WaitResult,
} from "../../api/index.ts";
import type { ClusterNode } from "../../cluster/index.ts";
import type { ContainerManager, ContainerRegistry, HealthWatch } from "../../containers/index.ts";
import {
  type ContainerDetails,
  type ContainerRecord,
  containerView,
  processView,
  requireProcess,
  statusOf,
  summaryView,
} from "../../containers/index.ts";
import { closesStdin, type Launcher, readLog } from "../../containers/runtime/index.ts";
import {
  type Clock,
  type Dirs,
  type Id,
  messageOf,
  parseTime,
  systemCodeOf,
  taskLabel,
  timeText,
  unlessError,
  WeftError,
} from "../../core/index.ts";
import type { Controller, HostDrift } from "../../network/cnm/index.ts";
import { type PortBinding, parseExposed } from "../../network/ports/index.ts";

export interface HostInit {
  readonly controller: Controller;
  readonly cluster: Pick<ClusterNode, "member" | "records">;
  /** Returns this host's name as shown in flow logs and traces. */
  readonly name: () => string;
  readonly doctor: () => Promise<readonly Finding[]>;
  readonly registry: ContainerRegistry;
  readonly manager: ContainerManager;
  readonly dirs: Dirs;
  readonly clock: Clock;
  readonly version: string;
  readonly launcher: Pick<Launcher, "exec" | "exitFile" | "dirOf" | "logPath" | "pidOf" | "processes">;
  readonly health: Pick<HealthWatch, "statusOf">;
  readonly plan: (request: PlanRequest) => Promise<Plan>;
  readonly capacity: () => Promise<Capacity>;
  readonly metrics: () => Promise<string>;
}

/** Implements the API for inspecting and diagnosing the host and its containers. */
export class Host implements HostOperations {
  readonly #init: HostInit;
  readonly #startedAt: number;

  constructor(init: HostInit) {
    this.#init = init;
    this.#startedAt = init.clock.now();
  }

  version(): Version {
    return {
      Version: this.#init.version,
      ApiVersion: "1",
      KernelVersion: os.release(),
      NodeVersion: process.version,
      Arch: os.arch(),
    };
  }

  info(): Info {
    const { controller, registry, dirs, cluster } = this.#init;
    let running = 0;
    for (const record of registry.all()) if (record.process !== undefined) running++;
    return {
      Name: this.#init.name(),
      Pid: process.pid,
      RootDir: dirs.root,
      RunDir: dirs.run,
      Networks: controller.networks().length,
      Containers: registry.size,
      ContainersRunning: running,
      StartedAt: timeText(this.#startedAt),
      MemoryBytes: process.memoryUsage.rss(),
      StoreRevision: controller.revision,
      ...(cluster.member && {
        NodeId: cluster.member.node,
        NodeRole: cluster.member.management === undefined ? "worker" : "manager",
        Nodes: cluster.records.nodes.length,
      }),
    };
  }

  capacity(): Promise<Capacity> {
    return this.#init.capacity();
  }

  containers(filters: Filters, { all }: { readonly all: boolean }): readonly ContainerSummary[] {
    const { registry, clock } = this.#init;
    const matches = filterBy(filters, this.#filterKeys);
    const wanted = all || Object.keys(filters).some((key) => /^(status|exited)!?$/.test(key));
    const records = [...registry.all()].filter((record) => (wanted || isListed(record)) && matches(record));
    const now = clock.now();
    return records
      .sort((a, b) => b.created - a.created || (a.id < b.id ? -1 : 1))
      .map((record) => summaryView(this.#details(record), now));
  }

  async container(reference: string): Promise<Container> {
    const record = this.#init.registry.find(reference);
    return containerView(this.#details(record), this.#init.launcher.logPath(record.id));
  }

  async waitContainer(
    reference: string,
    { start, signal }: { readonly start: boolean; readonly signal: AbortSignal },
  ): Promise<WaitResult> {
    const { manager } = this.#init;
    return { StatusCode: await (start ? manager.run(reference, signal) : manager.wait(reference, signal)) };
  }

  async *logs(reference: string, { since, until, ...query }: LogQuery): AsyncIterable<Uint8Array> {
    const { registry, clock, manager, launcher } = this.#init;
    const { id, name, config } = registry.find(reference);
    const ended = manager.wait(id, query.signal);
    ended.catch(() => {}); // the reader may be gone
    const span = {
      since: since === undefined ? undefined : parseTime("since", since, clock.now()),
      until: until === undefined ? undefined : parseTime("until", until, clock.now()),
    };
    try {
      yield* readLog(launcher.logPath(id), { ...query, ...span, ended });
    } catch (error) {
      if (systemCodeOf(error) !== "ENOENT") throw error;
      const reason =
        config.Command === undefined
          ? "weft only manages its network namespace"
          : "it has never been started";
      throw new WeftError("NO_LOGS", `container ${name} has no logs: ${reason}`);
    }
  }

  async attachContainer(reference: string): Promise<ContainerConsole> {
    const { manager, launcher } = this.#init;
    const { id, name, config, process } = await manager.attach(reference);
    const dir = launcher.dirOf(id);
    const OpenStdin = config.Command?.OpenStdin === true;
    const isPiped = OpenStdin && closesStdin(dir);
    if (isPiped && process !== undefined)
      throw new WeftError(
        "INVALID_REQUEST",
        `cannot attach to ${name}, because detaching would cut off its input from weft run -i. Use weft logs -f ${name}`,
      );
    return {
      Id: id,
      Socket: join(dir, "attach"),
      Control: join(dir, "ctl"),
      ExitFile: launcher.exitFile(id),
      Tty: config.Command?.Tty === true,
      OpenStdin,
      ...(isPiped && { PipedPid: launcher.pidOf(id) }),
    };
  }

  async containerProcesses(reference: string): Promise<readonly ContainerProcess[]> {
    const { registry, launcher } = this.#init;
    const record = registry.find(reference);
    requireProcess(record);
    return (await launcher.processes(record.id)).flatMap((pid) => processView(pid) ?? []);
  }

  async drift(): Promise<readonly DriftItem[]> {
    return (await this.#init.controller.drift()).map(driftView);
  }

  async repair(): Promise<RepairReport> {
    const { controller } = this.#init;
    const before = await controller.drift();
    const failures = await controller.repair();
    const remaining = new Set((await controller.drift()).map(({ identity }) => identity));
    return {
      Repaired: before.map(({ identity }) => identity).filter((one) => !remaining.has(one)),
      Unrepaired: failures.map(({ what, error }) => ({ Resource: what, Error: messageOf(error) })),
    };
  }

  doctor(): Promise<readonly Finding[]> {
    return this.#init.doctor();
  }

  plan(request: PlanRequest): Promise<Plan> {
    return this.#init.plan(request);
  }

  metrics(): Promise<string> {
    return this.#init.metrics();
  }

  async *backup(signal: AbortSignal): AsyncIterable<Uint8Array> {
    const { controller, dirs } = this.#init;
    await using dir = await mkdtempDisposable(join(dirs.run, "backup-"));
    const copy = join(dir.path, "store");
    await controller.backup(copy);
    yield* createReadStream(copy, { signal });
  }

  readonly #filterKeys: FilterKeys<ContainerRecord> = {
    ...identityKeys,
    label: ({ config }, value) => hasLabel(config.Labels, value),
    status: enumFilter("status", dockerStates, statusOf),
    exited: ({ ending, process }, value) => process === undefined && String(ending?.code ?? "") === value,
    before: {
      read: (value) => {
        const other = this.#init.registry.find(value);
        return ({ created }) => created < other.created;
      },
    },
    since: {
      read: (value) => {
        const other = this.#init.registry.find(value);
        return ({ created }) => created > other.created;
      },
    },
    "is-task": flagFilter("is-task", ({ config }) => hasLabel(config.Labels, taskLabel)),
    network: {
      read: (value) => {
        const name = this.#networkName(value);
        return ({ networks }) => networks.some(({ Network }) => Network === name);
      },
    },
    publish: {
      read: (value) => {
        const has = parsePorts("publish", value);
        return ({ id }) =>
          has(this.#bindings(id).map(({ protocol, hostPort }) => ({ protocol, port: hostPort })));
      },
    },
    expose: {
      read: (value) => {
        const has = parsePorts("expose", value);
        return ({ id, config }) => has([...this.#bindings(id), ...config.ExposedPorts.flatMap(parseExposed)]);
      },
    },
  };

  #bindings(id: Id): readonly PortBinding[] {
    return this.#init.manager.openSandboxes.get(id)?.ports() ?? [];
  }

  /** Resolves a network ID or name to its name. Returns `reference` as is if the network is gone. */
  #networkName(reference: string): string {
    return unlessError("NETWORK_NOT_FOUND", () => this.#init.controller.network(reference).name) ?? reference;
  }

  #details(record: ContainerRecord): ContainerDetails {
    const { manager, controller } = this.#init;
    return {
      record,
      model: manager.openSandboxes.get(record.id),
      hasNamespace: manager.openSandboxes.hasNamespace(record.id),
      health: this.#init.health.statusOf(record.id),
      networkName: (id) => controller.network(id).name,
    };
  }
}

/** Docker's container states. weft never uses the last three. */
const dockerStates = ["created", "running", "restarting", "exited", "paused", "removing", "dead"];

/** Whether a container is listed by default: it is running, restarting, or has no command. */
function isListed(record: ContainerRecord): boolean {
  const status = statusOf(record);
  return status === "running" || status === "restarting" || record.config.Command === undefined;
}

function driftView(drift: HostDrift): DriftItem {
  return {
    Drift: drift.drift,
    Object: drift.identity,
    UsedBy: [...drift.usedBy],
    ...(drift.endpoints?.length ? { EndpointIDs: [...drift.endpoints] } : {}),
    ...("wanted" in drift ? { Expected: drift.wanted } : {}),
    ...("found" in drift ? { Found: drift.found } : {}),
  };
}
