import { resolve } from "node:path";
import {
  type AuthConfig,
  ContainerCreate,
  type HostOperations,
  logBatchesOf,
  type VolumeCreate,
} from "../../api/index.ts";
import type { ImageArchive, Images, UnusedImage } from "../../containers/images/index.ts";
import type { ContainerManager, ContainerRegistry } from "../../containers/index.ts";
import {
  type ContainerConfig,
  type ContainerRecord,
  checkRunner,
  execCall,
  requireProcess,
  volumesOf,
} from "../../containers/index.ts";
import {
  anonymousVolumeDir,
  execAttached,
  hangUp,
  type Launcher,
  parseSignal,
} from "../../containers/runtime/index.ts";
import type { Volumes } from "../../containers/volumes/index.ts";
import type { AttachedProcess, TerminalSize } from "../../core/index.ts";
import { compact, parseAddress, taskLabel, unlessError } from "../../core/index.ts";
import type { FilledTask } from "../model/placeholders.ts";
import type { ImageConfig } from "../model/protocol.ts";
import type { ExecutorContainer, StoredVolume, TaskExecutor } from "./executor.ts";
import { type AttachDeps, attachProcess } from "./runtime-attach.ts";

export interface RuntimeExecutorInit extends AttachDeps {
  readonly manager: ContainerManager;
  readonly registry: ContainerRegistry;
  readonly launcher: Launcher;
  readonly host: Pick<HostOperations, "logs" | "attachContainer" | "waitContainer">;
  readonly images: Pick<Images, "find" | "pull" | "loadShipped" | "unusedTaskImages">;
  readonly volumes: Pick<Volumes, "existing" | "directoryOf" | "createVolume" | "deleteVolume" | "tryMount">;
}

/** Runs tasks on weft's built-in runtime, the same way as `weft run`. */
export class RuntimeExecutor implements TaskExecutor {
  readonly #init: RuntimeExecutorInit;

  constructor(init: RuntimeExecutorInit) {
    this.#init = init;
  }

  async tasks(): Promise<readonly string[]> {
    return this.#containers().flatMap(({ config }) => config.Labels[taskLabel] ?? []);
  }

  /** Whether this executor has a container for the task. */
  has(task: string): boolean {
    return this.#containerOf(task) !== undefined;
  }

  #containerOf(task: string): ContainerRecord | undefined {
    return this.#containers().find(({ config }) => config.Labels[taskLabel] === task);
  }

  /** Lists the built-in runtime's containers. Docker and Podman tasks have records but no `Command`. */
  #containers(): readonly ContainerRecord[] {
    return [...this.#init.registry.all()].filter(({ config }) => config.Command !== undefined);
  }

  async pull(
    Name: string,
    AuthConfig: AuthConfig | undefined,
    signal: AbortSignal,
    archive?: ImageArchive,
  ): Promise<void> {
    if (archive !== undefined) return this.#init.images.loadShipped(Name, archive, signal);
    await this.#init.images.pull(
      { Name, IfMissing: true, isForTask: true, ...compact({ AuthConfig }) },
      signal,
    );
  }

  async imageConfig(image: string): Promise<ImageConfig | undefined> {
    const config = unlessError("IMAGE_NOT_FOUND", () => this.#init.images.find(image).config);
    return config && { Entrypoint: config.Entrypoint, Cmd: config.Cmd, Volumes: config.Volumes };
  }

  async unusedImages(): Promise<readonly UnusedImage[]> {
    const { images, manager } = this.#init;
    // A finished task needs only its log, and the collector spares the images of all other tasks.
    const needsImage = ({ config, process }: ContainerRecord) =>
      process !== undefined || !(taskLabel in config.Labels);
    return images.unusedTaskImages((id) =>
      manager.namesOf((record) => record.image === id && needsImage(record)),
    );
  }

  async start(task: FilledTask): Promise<void> {
    await this.#init.manager.createContainer(containerRequest(task), { start: true });
  }

  async startAttached(task: FilledTask, Size: TerminalSize): Promise<AttachedProcess> {
    const { Id } = await this.#init.manager.createContainer(containerRequest(task), { start: false });
    const process = await attachProcess(this.#init, Id, { Start: true, Size });
    // Like an exec process, the command stops when its client leaves.
    const detach = async () => {
      try {
        const pid = (await this.find(task.id))?.pid;
        if (pid !== undefined) await hangUp([pid], this.#init.clock);
      } finally {
        await process.detach();
      }
    };
    return { ...process, detach };
  }

  async volumes(): Promise<readonly StoredVolume[]> {
    return this.#init.volumes.existing().map((volume) => ({ ...volume, Engine: "weft" }));
  }

  async usersOf(volume: string): Promise<readonly string[]> {
    return this.#init.manager.namesOf((record) => volumesOf(record).includes(volume));
  }

  async prepareVolume(request: VolumeCreate): Promise<void> {
    const { volumes } = this.#init;
    const volume = volumes.existing().find(({ Name }) => Name === request.Name) ?? request;
    if (volume.Options.device !== undefined) await volumes.tryMount(volume); // first, because options cannot be corrected later
    await volumes.createVolume(request);
  }

  removeVolume(name: string): Promise<void> {
    return this.#init.volumes.deleteVolume(name);
  }

  async find(task: string): Promise<ExecutorContainer | undefined> {
    const { manager, launcher, host, images, volumes } = this.#init;
    const record = this.#containerOf(task);
    if (record === undefined) return undefined;
    const { id } = record;
    const image = record.process && record.image && images.find(record.image).config;
    return {
      pid: record.process?.identity.pid,
      stopSignal: record.config.StopSignal,
      health: image?.Health,
      imagePorts: image?.ExposedPorts,
      volumes: () =>
        (record.config.Command?.Mounts ?? [])
          .filter(({ Type }) => Type === "volume")
          .map(({ Source, Target }) => ({
            target: resolve("/", Target),
            directory:
              Source === "" ? anonymousVolumeDir(launcher.dirOf(id), Target) : volumes.directoryOf(Source),
            isAnonymous: Source === "",
          })),
      endpoints: () => manager.openSandboxes.get(id)?.endpoints() ?? [],
      wait: (signal) => manager.wait(id, signal),
      wasOomKilled: async () => launcher.wasOomKilled(id),
      exec: async (...check) => checkRunner(launcher, id, requireProcess(record))(...check),
      execAttached: async (request, terminal) => execAttached(execCall(launcher, record, request), terminal),
      // Omits `since`, which would drop a line that began earlier and ended later.
      output({ tail, since = 0, follow }, signal) {
        const seconds = since > 0 ? String(Math.floor(since / 1000)) : undefined; // a fraction could be rounded up
        return logBatchesOf(host.logs(id, { tail, since: seconds, includesCutLines: true, follow, signal }));
      },
      start: () => manager.startContainer(id),
      stop: () => manager.stopContainer(id, { timeout: undefined }),
      async kill(signal) {
        await manager.killContainer(id, { signal });
        launcher.recordStop(id, parseSignal(signal)); // so that a host shutdown doesn't repeat it
      },
      discardFiles: () => launcher.removeFiles(id),
      remove: () => manager.removeContainer(id, { force: true }),
    };
  }
}

/** Converts a task to the equivalent `weft run` request. Its ports must have passed `withHostAddresses`. */
export function containerRequest({
  name,
  container,
  ports,
}: Pick<FilledTask, "name" | "container" | "ports">): ContainerConfig {
  const Ports = ports.map(({ HostAddress, Published, Target, Protocol }) => ({
    protocol: Protocol,
    port: Target,
    ...(HostAddress !== undefined && { hostAddress: parseAddress(HostAddress) }),
    hostPorts: { first: Published, last: Published },
  }));
  const NetworkMode = container.NetworkMode === "bridge" ? "" : container.NetworkMode; // `bridge` is already the default
  const Health = { Args: [] }; // the task runner handles health checks itself
  const { ExposedPorts: _, IsStopTimeoutSet: __, ...config } = container; // only the task runner uses them
  return { ...ContainerCreate.parse({ ...config, Name: name, NetworkMode, Health }), Ports };
}
