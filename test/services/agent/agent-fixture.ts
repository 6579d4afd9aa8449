import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { Mount, ServiceSpec, type ServiceSpecInput, type VolumeCreate } from "../../../src/api/index.ts";
import { type ClusterNode, NodeRecords } from "../../../src/cluster/index.ts";
import { tablesWith } from "../../../src/cluster/manager/tables.ts";
import { NodeRpc } from "../../../src/cluster/rpc/node-rpc.ts";
import type { UnusedImage } from "../../../src/containers/images/index.ts";
import { type Writer, WriterGuard } from "../../../src/containers/index.ts";
import { newId, systemRandom, WeftError } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import type { ListeningSocket } from "../../../src/linux/kernel/index.ts";
import type { conntrack } from "../../../src/linux/kernel/netlink/index.ts";
import type { Endpoint } from "../../../src/network/cnm/index.ts";
import type { Backend, MeshPort } from "../../../src/network/load-balancer/index.ts";
import type { ExecutorContainer, StoredVolume, TaskExecutor } from "../../../src/services/agent/executor.ts";
import { localTask } from "../../../src/services/agent/local-tasks.ts";
import type { TaskAgentInit } from "../../../src/services/agent/task-agent.ts";
import { serviceFeature, TaskAgent } from "../../../src/services/index.ts";
import {
  canMoveTask,
  fetchLogin,
  fetchSecret,
  isImageRetained,
} from "../../../src/services/manager/routes.ts";
import type { FilledTask } from "../../../src/services/model/placeholders.ts";
import { type ImageConfig, TaskReports } from "../../../src/services/model/protocol.ts";
import {
  mayReturn,
  taskKey,
  taskTable,
  templateTable,
  virtualIdOf,
  virtualTable,
} from "../../../src/services/model/records.ts";
import { taskSettings } from "../../../src/services/scheduler/task-template.ts";
import { VirtualTime } from "../../cluster/gossip/simulation/virtual-time.ts";
import { DaemonLife } from "../../cluster/simulation/daemon-life.ts";
import { testJobs } from "../../core/job-fixture.ts";
import { FakeProcess } from "../exec/fake-target.ts";
import { memoryPermits } from "./memory-permits.ts";

const [nodeId, managerId, serviceId, networkId] = [
  newId(systemRandom),
  newId(systemRandom),
  newId(systemRandom),
  newId(systemRandom),
];
export const ids = {
  node: nodeId,
  manager: managerId,
  service: serviceId,
  virtual: virtualIdOf(serviceId, networkId),
};

/** Task overrides. `spec` and `status` are merged rather than replaced. */
export type TaskFields = Partial<Omit<FilledTask, "spec" | "status">> & {
  readonly spec?: Partial<FilledTask["spec"]>;
  readonly status?: Partial<FilledTask["status"]>;
};

function withFields(task: FilledTask, { spec, status, ...fields }: TaskFields): FilledTask {
  return { ...task, ...fields, spec: { ...task.spec, ...spec }, status: { ...task.status, ...status } };
}

/** Returns a newly assigned task of service `web` on network `front`. */
export function taskRecord(fields: TaskFields = {}, spec: Partial<ServiceSpecInput> = {}): FilledTask {
  const Container = { Command: { Args: ["serve"] }, Networks: [{ Network: "front" }] };
  const { container, health, ports } = taskSettings(ServiceSpec.parse({ Name: "web", Container, ...spec }));
  const task: FilledTask = {
    id: newId(systemRandom),
    name: "web.1",
    service: serviceId,
    slot: 1,
    node: nodeId,
    sequence: 1,
    created: 0,
    spec: {
      template: newId(systemRandom),
      version: 1,
      serviceVersion: 1,
      desiredState: "running",
      notBefore: 0,
      failures: 0,
    },
    status: { state: "assigned", message: "", changed: 0 },
    container,
    ports,
    health,
  };
  return withFields(task, fields);
}

/** A fake container that the test controls. It logs the agent's actions to the fixture. */
class ScriptedContainer {
  /** The exit code, or undefined while running. */
  status: number | null | undefined;
  healthStatus = 0;
  isOomKilled = false;
  /** Whether it still has its writable layer. */
  hasFiles = true;
  guardsVolumes = false;
  ignoresStop = false;
  isConnected = true;
  /** Whether the endpoints still exist. Docker and Podman remove them before reporting an exit. */
  hasEndpoints = true;
  backend: Backend | undefined;
  backendError: Error | undefined;
  volumes: ReturnType<ExecutorContainer["volumes"]> = [];
  lines: readonly string[] = [];
  /** Replaces `lines`. */
  output: ExecutorContainer["output"] | undefined;
  #exited = new AbortController();

  /** Fails the agent's pending `wait` calls, simulating an engine restart. */
  interrupt(): void {
    this.#exited.abort();
    this.#exited = new AbortController();
  }

  exit(status: number | null): void {
    this.status = status;
    this.#exited.abort();
  }

  handle(log: (what: string) => void, remove: () => void): ExecutorContainer {
    const endpoint = {
      networkId,
      record: () => ({
        state: this.isConnected ? "connected" : "connecting",
        addresses: [{ address: "10.0.0.5/24" }],
        join: { backend: this.backend },
      }),
      setBackend: async (backend: Backend) => {
        assert.equal(backend.service, ids.virtual);
        if (this.backendError) throw this.backendError;
        this.backend = backend;
        log(backend.isStarting ? "peer" : `weight ${backend.weight}`);
      },
    };
    const { lines, output } = this;
    return {
      pid: this.status === undefined ? 4_194_304 : undefined, // an unused PID
      volumes: () => this.volumes,
      endpoints: () => (this.hasEndpoints ? [endpoint as unknown as Endpoint] : []), // the agent uses only these members
      wait: async (signal) => {
        if (this.status === undefined) await once(this.#exited.signal, "abort", { signal });
        return this.status === undefined ? assert.fail("the engine exited") : this.status;
      },
      wasOomKilled: async () => this.isOomKilled,
      exec: async () => this.healthStatus,
      execAttached: () => assert.fail("unexpected attached exec"),
      async *output(range, signal) {
        if (output) return yield* output(range, signal);
        const { since = 0, tail = lines.length } = range;
        for (const [index, Text] of [...lines.entries()].slice(-tail)) {
          const time = Math.floor(index / 2); // pairs of lines share a timestamp
          const text = Buffer.from(`${Text}\n`);
          if (time >= since) yield [{ time: new Date(time).toISOString(), stream: "stdout", text }];
        }
      },
      start: async () => {
        log("restart");
        this.status = this.backend = undefined;
        this.#exited = new AbortController();
      },
      stop: async () => {
        log("stop");
        if (this.ignoresStop) await once(this.#exited.signal, "abort");
        else this.exit(143);
      },
      kill: async (signal) => {
        log(signal);
        if (signal === "SIGKILL") this.exit(137);
      },
      guardsVolumes: async () => this.guardsVolumes,
      discardFiles: async () => {
        this.hasFiles = false;
      },
      remove: async () => remove(),
    };
  }
}

/** The source port of connections that count as trace probes. */
export const probePort = 50_000;

/** Runs a real task agent in virtual time, against a fake manager and a fake container executor. */
export class AgentFixture {
  readonly time = new VirtualTime();
  readonly clock = new DaemonLife(this.time).clock;
  readonly jobs = testJobs(this.clock, [], { bytes: () => Uint8Array.of(0) });
  readonly records = new NodeRecords(new MemoryStore(), tablesWith([serviceFeature]));
  /** Lets tests send RPCs, such as log requests, to the agent. */
  readonly nodeRpc = new NodeRpc({
    records: this.records,
    clock: this.clock,
    hostname: () => "",
    node: {
      isManager: false,
      get manager() {
        return assert.fail();
      },
    },
  });
  /** Other containers that write to storage on this host. */
  writers: readonly Writer[] = [];
  volumes: readonly StoredVolume[] = [];
  /** If set, volumes are created in this directory. */
  volumeRoot: string | undefined;
  /** The defaults of every image. */
  image: ImageConfig | undefined;
  /** Moves the files of volumes. */
  readonly files = { publish: async (from: string, to: string) => renameSync(from, to) };
  readonly containers = new Map<string, ScriptedContainer>();
  /** The agent's actions, each prefixed with the time in ms. */
  readonly #events: string[] = [];
  /** Errors to inject into subsequent calls. */
  readonly faults: { start?: unknown; find?: unknown; catchUp?: unknown; manager?: unknown } = {};
  /** The fake manager fails any request that has a report about this task. */
  rejectedTask: string | undefined;
  /** Secret contents by task ID. */
  readonly secretFiles = new Map<string, readonly string[]>();
  /** The tasks passed to the executor's `start`. */
  readonly started: FilledTask[] = [];
  onPull: TaskExecutor["pull"] = async () => {};
  unusedImages: readonly UnusedImage[] = [];
  /** Whether the fake manager reports images as still needed. */
  retainsImages = false;
  isDiskLow = false;
  isDiskFull = false;
  canMoveTasks = false;
  /** Called for each new container, so that a test can configure it. */
  onStart = async (_container: ScriptedContainer) => {};
  /** The listening sockets reported for every container. */
  listeners: readonly ListeningSocket[] = [];
  /** The recent connections reported for every container, whose own address is 10.0.0.5. */
  connections: readonly conntrack.FlowTuple[] = [];
  conntrackDumps = 0;
  /** Whether every container has a handler for its stop signal. */
  handlesSignals = false;
  readonly #files = this.#secretFiles();
  agent = this.#newAgent();

  /** Replaces the agent, as a restart of the daemon does. */
  restartAgent(): void {
    this.agent.close();
    this.agent = this.#newAgent();
    this.agent.start();
  }

  #newAgent(): TaskAgent {
    const executor = this.#executor();
    const manager = { call: (route: unknown, body: unknown) => this.#handleRpc(route, body) };
    const node = {
      records: this.records,
      nodeRpc: this.nodeRpc,
      managers: manager as unknown as ClusterNode["managers"], // the agent uses only `call`
      networks: { catchUp: async () => this.#throw(this.faults.catchUp) },
    };
    const start = (task: FilledTask) =>
      task.container.Command.Image === undefined
        ? assert.fail("the task has no image")
        : executor.start(task);
    return new TaskAgent({
      shipped: {
        archive: () => Promise.reject(new Error("no shipped images")),
        unusedImages: async () => [],
      },
      node,
      executors: {
        runtime: { ...executor, has: (task) => this.containers.has(task) },
        engine: { ...executor, unusedImages: async () => [], start, isAdded: true },
      },
      files: this.files,
      containerMounts: async () => [],
      writers: new WriterGuard([async () => this.writers], this.clock),
      secretFiles: this.#files,
      signals: {
        handlesSignal: async () => this.handlesSignals,
        isFatalSignal: async () => !this.handlesSignals,
      },
      addressesOf: () => [],
      listenersIn: () => () => this.listeners,
      connectionsIn: async () => {
        this.conntrackDumps += 1;
        return this.connections;
      },
      isDiskLow: async () => this.isDiskLow,
      isDiskFull: () => this.isDiskFull,
      isProbe: ({ sourcePort }) => sourcePort === probePort,
      clock: this.clock,
      jobs: this.jobs,
    });
  }

  /** Creates a fixture with cluster membership and a service record. Does not start the agent. */
  static async create({ vips = ["10.0.0.2"], ports = [] as MeshPort[] } = {}): Promise<AgentFixture> {
    const fixture = new AgentFixture();
    const credentials = { certificate: "", key: "", ca: "" };
    await fixture.records.putMember({
      signingKey: "",
      cluster: nodeId,
      node: nodeId,
      credentials,
      psk: "",
      manager: { host: "", port: 0 },
    });
    const virtual = {
      id: ids.virtual,
      network: networkId,
      name: "web",
      aliases: [],
      vips,
      balance: "client",
      ports,
    };
    await fixture.put(virtualTable, `${serviceId}/${networkId}`, virtual);
    return fixture;
  }

  /** Delivers a record to the node. A null value deletes it. */
  async put({ keyPrefix }: { readonly keyPrefix: string }, key: string, value: unknown): Promise<void> {
    await this.records.apply({ Complete: false, Records: { [keyPrefix + key]: value } });
  }

  /** Delivers a task and its template to the node. Pass null as `fields` to delete both. */
  async putTask(task: FilledTask, fields: TaskFields | null = {}): Promise<void> {
    const { container, ports, secrets, health, ...record } = withFields(task, fields ?? {});
    const template = {
      id: task.spec.template,
      service: task.service,
      container,
      ports,
      secrets,
      health,
      networks: [],
      labels: {},
      constraints: [],
    };
    const Records = {
      [taskTable.keyPrefix + taskKey(task)]: fields && record,
      [templateTable.keyPrefix + task.spec.template]: fields && template,
    };
    await this.records.apply({ Complete: false, Records });
  }

  /** Adds a container for a task, as if a previous daemon had started it. */
  addContainer(task: string): ScriptedContainer {
    const container = new ScriptedContainer();
    this.containers.set(task, container);
    return container;
  }

  /** Creates a volume in {@link volumeRoot}, unless it exists. */
  addVolume(volume: VolumeCreate): void {
    if (this.volumeRoot === undefined || this.volumes.some(({ Name }) => Name === volume.Name)) return;
    const Mountpoint = join(this.volumeRoot, volume.Name, "_data");
    mkdirSync(Mountpoint, { recursive: true });
    this.volumes = [...this.volumes, { ...volume, Engine: "weft", Driver: "local", Mountpoint }];
  }

  /** Advances virtual time and returns the agent's actions since the last call. */
  async after(ms: number): Promise<readonly string[]> {
    await this.time.run(ms);
    return this.#events.splice(0);
  }

  #log(what: string): void {
    this.#events.push(`${this.time.monotonic()} ${what}`);
  }

  #throw(error: unknown): void {
    if (error !== undefined) throw error;
  }

  #secretFiles(): TaskAgentInit["secretFiles"] {
    const notes = memoryPermits(new Map());
    return {
      ...notes,
      tasks: () => [...this.secretFiles.keys()],
      write: async (task, files, fetch) => {
        this.secretFiles.set(
          task,
          await Promise.all(files.map(async ({ secret }) => String(await fetch(secret)))),
        );
        return files.map(({ target }) => Mount.parse({ Type: "bind", Source: "/memory", Target: target }));
      },
      remove: (task) => {
        notes.remove(task);
        this.secretFiles.delete(task);
      },
    };
  }

  #executor(): TaskExecutor {
    const remove = (id: string) => {
      this.#log("remove");
      this.containers.delete(id);
    };
    return {
      tasks: async () => [...this.containers.keys()],
      find: async (id) => {
        this.#throw(this.faults.find);
        return this.containers.get(id)?.handle(
          (what) => this.#log(what),
          () => remove(id),
        );
      },
      volumes: async () => this.volumes,
      imageConfig: async () => this.image,
      usersOf: async () => [],
      prepareVolume: async (volume) => this.addVolume(volume),
      unusedImages: async () => this.unusedImages,
      pull: (...request) => this.onPull(...request),
      async startAttached(task) {
        await this.start(task);
        return new FakeProcess();
      },
      start: async (task) => {
        const { id } = task;
        this.#throw(this.faults.start);
        this.started.push(task);
        this.#log("start");
        const container = this.addContainer(id);
        container.volumes = task.container.Command.Mounts.flatMap(({ Source, Target: target }) => {
          const directory = this.volumes.find(({ Name }) => Name === Source)?.Mountpoint;
          return directory === undefined ? [] : { target, directory, isAnonymous: false };
        });
        await this.onStart(container);
      },
    };
  }

  /** Handles the agent's RPCs and applies its task reports as a manager would. */
  async #handleRpc(route: unknown, body: unknown): Promise<unknown> {
    this.#throw(this.faults.manager);
    if (route === isImageRetained) return { Retained: this.retainsImages };
    if (route === canMoveTask) return { CanMove: this.canMoveTasks };
    if (route === fetchSecret) return { Data: btoa("password") };
    if (route === fetchLogin)
      return { AuthConfig: { Registry: "example.org", Username: "ann", Password: "secret" } };
    if (TaskReports.safeParse(body).data?.Tasks.some(({ Task }) => Task === this.rejectedTask))
      throw new WeftError("INTERNAL", "cannot record the report");
    for (const {
      Task,
      State,
      Message,
      IsUnreachable,
      IsUnconfirmed,
      PassedProbation,
      Listeners,
      Storage,
      Anonymous,
    } of TaskReports.parse(body).Tasks) {
      this.#log(Message === "" ? State : `${State}${IsUnreachable ? ", unreachable" : ""}: ${Message}`);
      const task = localTask(this.records, Task);
      if (task !== undefined)
        await this.putTask(task, {
          status: mayReturn(task)
            ? { presumedEnd: { cause: "node-down", isRefuted: true } }
            : {
                state: State,
                message: Message,
                isUnreachable: IsUnreachable,
                passedProbation: PassedProbation,
                listeners: Listeners,
                storage: Storage ?? task.status.storage,
                anonymous: Anonymous ?? task.status.anonymous,
                presumedEnd: IsUnconfirmed && { cause: "timeout" },
              },
        });
    }
    return undefined;
  }
}
