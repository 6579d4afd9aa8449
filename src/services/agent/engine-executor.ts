import { existsSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { z } from "zod";
import { type AuthConfig, ExecCreate, type VolumeCreate } from "../../api/index.ts";
import {
  engineImageName,
  type ImageArchive,
  ImageHealth,
  ImagePorts,
  ImageVolumes,
  type NodeHelpers,
  type UnusedImage,
} from "../../containers/images/index.ts";
import { isOomKillLogged, isReservedPath, parseSignal, runCheck } from "../../containers/runtime/index.ts";
import { holdsFile, type Volumes } from "../../containers/volumes/index.ts";
import type { AttachedProcess, TerminalSize } from "../../core/index.ts";
import {
  compact,
  deepEqual,
  isId,
  isWeftError,
  shortId,
  systemClock,
  systemCodeOf,
  taskLabel,
  WeftError,
} from "../../core/index.ts";
import type { HostEngines } from "../../engines/index.ts";
import {
  EngineApi,
  EngineArgs,
  EngineTaskImages,
  EngineVolume,
  EngineVolumes,
  findContainer,
  inspectContainer,
  listContainers,
  nameOption,
  publishOption,
  writableLayerBytes,
} from "../../engines/index.ts";
import type { Controller, Endpoint } from "../../network/cnm/index.ts";
import { hasSubpath, type NodeSupport, subpathProblem } from "../model/node-support.ts";
import type { FilledTask } from "../model/placeholders.ts";
import type { ImageConfig } from "../model/protocol.ts";
import { engineAttach, engineExec } from "./engine-exec.ts";
import { containerConfig, logPieces } from "./engine-messages.ts";
import type { ExecutorContainer, StoredVolume, TaskExecutor } from "./executor.ts";
import type { FinishedContainers } from "./finished-containers.ts";

/** Timeout for creating and starting a container. Some storage drivers copy the entire image. */
const startTimeoutMs = 300_000;
/** Short, so that a Docker Engine that weft doesn't use can't hold up a deploy. */
const unaddedTimeoutMs = 5000;
/** Shorter than the time that a manager waits for the node. */
const versionTimeoutMs = 3000;
/** A writable layer up to this size is not worth the risk of leaving a volume unused. */
const smallLayerBytes = 10 * 1024 * 1024;

const Created = z.object({ Id: z.string() });

const InspectedImage = z.object({
  Config: z.object({ Entrypoint: EngineArgs, Cmd: EngineArgs, Volumes: ImageVolumes }).nullish(),
});

/**
 * Runs image-based tasks on the Docker Engine registered with weft, falling back to Podman. The engine
 * attaches them to weft networks like any of its other containers.
 */
export class EngineExecutor implements TaskExecutor {
  readonly #engines: HostEngines;
  readonly #controller: Controller;
  readonly #volumes: Pick<Volumes, "tryMount">;
  readonly #finished: FinishedContainers;
  readonly #helpers: NodeHelpers;

  constructor(
    engines: HostEngines,
    controller: Controller,
    volumes: Pick<Volumes, "tryMount">,
    finished: FinishedContainers,
    helpers: NodeHelpers = {},
  ) {
    this.#finished = finished;
    this.#helpers = helpers;
    this.#volumes = volumes;
    this.#engines = engines;
    this.#controller = controller;
  }

  get isAdded(): boolean {
    return this.#engines.hasEngine;
  }

  get #api(): EngineApi | undefined {
    const { docker, podmanSocket } = this.#engines;
    if (docker !== undefined) return docker.api;
    return existsSync(podmanSocket) ? new EngineApi(podmanSocket, "Podman") : undefined;
  }

  /** Returns the engine that runs this node's tasks, if one is added. Never rejects. */
  async describe(): Promise<NodeSupport["engine"]> {
    if (!this.isAdded) return undefined;
    // An engine that is down has no version. The node checks it again before it starts a task.
    const major = await this.#api?.majorVersion(AbortSignal.timeout(versionTimeoutMs)).catch(() => undefined);
    return { name: this.#engines.isAdded("Docker") ? "Docker" : "Podman", major };
  }

  async tasks(): Promise<readonly string[]> {
    const inEngine = (await this.#listByLabel(taskLabel)).flatMap(({ Labels }) => Labels[taskLabel] ?? []);
    return [...new Set([...inEngine, ...this.#finished.tasks()])];
  }

  #requireApi(): EngineApi {
    const api = this.#api;
    if (api !== undefined) return api;
    throw new WeftError(
      "ENGINE_NOT_FOUND",
      "the container engine is not responding. Check weft engine ls on the node. For Podman, run systemctl enable --now podman.socket",
    );
  }

  async pull(
    image: string,
    login: AuthConfig | undefined,
    signal: AbortSignal,
    archive?: ImageArchive,
  ): Promise<void> {
    const images = await this.#imagesOf(this.#requireApi());
    await (archive === undefined
      ? images.pull(image, login, signal, this.#helpers)
      : images.load(image, archive, signal));
  }

  async imageConfig(image: string): Promise<ImageConfig | undefined> {
    const found = await this.#requireApi().find(`/images/${engineImageName(image)}/json`, InspectedImage);
    return found?.Config ?? undefined;
  }

  async unusedImages(): Promise<readonly UnusedImage[]> {
    const api = this.#api;
    return api === undefined ? [] : (await this.#imagesOf(api)).unused();
  }

  async #imagesOf(api: EngineApi): Promise<EngineTaskImages> {
    const dir = (await this.#engines.added()).find((one) => one.api.name === api.name)?.dir;
    return new EngineTaskImages(api, this.#controller.own("engines"), systemClock, dir);
  }

  start(task: FilledTask): Promise<void> {
    return this.#start(task, async () => {});
  }

  async startAttached(task: FilledTask, size: TerminalSize): Promise<AttachedProcess> {
    const { Tty } = task.container.Command;
    const process = await this.#start(task, (api, path) => engineAttach(api, path, Tty));
    if (Tty) Promise.resolve(process.resize(size)).catch(() => {}); // it may have exited already
    return process;
  }

  async #start<T>(task: FilledTask, beforeStart: (api: EngineApi, path: string) => Promise<T>): Promise<T> {
    const api = this.#requireApi();
    await checkSubpaths(api, task);
    const { docker } = this.#engines;
    const networks = task.container.Networks.map(({ Network }) => Network);
    await docker?.sync(networks);
    // Do not cancel these requests when the task stops. The engine would continue anyway and leave an
    // orphaned container.
    const timeout = AbortSignal.timeout(startTimeoutMs);
    // Have weft publish the ports. Docker would do so through its own network, and replies to routing mesh
    // clients would then leave via that network.
    const DriverOpts = docker && { [publishOption]: "true", [nameOption]: task.name };
    // Docker makes a container's hostname resolvable on its own, but Podman doesn't.
    const Aliases = docker || task.container.Hostname === "" ? undefined : [task.container.Hostname];
    const endpoints = task.container.Networks.map(({ Network, IPv4Address, IPv6Address }) => {
      const IPAMConfig =
        (IPv4Address ?? IPv6Address) === undefined ? undefined : { IPv4Address, IPv6Address };
      return [Network, compact({ DriverOpts, IPAMConfig, Aliases })] as const;
    });
    const first = endpoints.slice(0, 1).filter(([, config]) => Object.keys(config).length > 0);
    const config = {
      ...containerConfig(task, await this.#engines.hasUnlimitedLogs(api)),
      StdinOnce: task.spec.isOneOff, // pass on the end of the client's input
      ...((docker !== undefined || first.length > 0) && {
        NetworkingConfig: { EndpointsConfig: Object.fromEntries(first) },
      }),
    };
    const created = await api.post(`/containers/create?name=${task.name}`, config, timeout);
    const { Id } = Created.parse(JSON.parse(created));
    try {
      for (const [network, EndpointConfig] of endpoints.slice(1))
        await api.post(`/networks/${network}/connect`, { Container: Id, EndpointConfig }, timeout);
      const result = await beforeStart(api, `/containers/${Id}`);
      await api.post(`/containers/${Id}/start`, undefined, timeout);
      return result;
    } catch (error) {
      await api.delete(`/containers/${Id}?force=1&v=1`);
      throw error;
    }
  }

  async volumes(names?: readonly string[]): Promise<readonly StoredVolume[]> {
    try {
      const api = this.#requireApi();
      const Engine = api.name === "Docker" ? "docker" : "podman";
      return (await api.get("/volumes", EngineVolumes)).map((volume) => ({ ...volume, Engine }));
    } catch (error) {
      const onDisk =
        names && this.#engines.volumesOnDisk(this.#engines.isAdded("Docker") ? "docker" : "podman");
      if (onDisk?.every(({ Name }) => !names?.includes(Name))) return [];
      throw error;
    }
  }

  async unaddedVolumes(): Promise<readonly StoredVolume[]> {
    if (this.#engines.docker !== undefined) return [];
    const list = await new EngineApi(this.#engines.dockerSocket)
      .find("/volumes", EngineVolumes, AbortSignal.timeout(unaddedTimeoutMs))
      .catch((error: unknown) => {
        const onDisk = this.#engines.volumesOnDisk("docker");
        // Docker is usually not installed. If it runs but doesn't respond, it may hold data somewhere else.
        const code = isWeftError(error) && systemCodeOf(error.cause);
        if (onDisk === undefined && code !== "ENOENT" && code !== "ECONNREFUSED") throw error;
        return onDisk;
      });
    return (list ?? []).map((volume) => ({ ...volume, Engine: "docker" }));
  }

  async usersOf(volume: string): Promise<readonly string[]> {
    const filters = { volume: [volume] };
    const listed = await listContainers(this.#requireApi(), ["Id", "Names"], { all: true, filters });
    return listed.map(({ Id, Names }) => Names[0] ?? Id);
  }

  async prepareVolume(volume: VolumeCreate): Promise<void> {
    const api = this.#requireApi();
    // Engines mount a volume only at container start, so test the mount now. Podman uses mount helpers that
    // weft cannot replicate.
    const { device, type } = volume.Options;
    if (device !== undefined && (api.name === "Docker" || type === "none"))
      await this.#volumes.tryMount(volume);
    await createVolume(api, volume);
  }

  removeVolume(name: string): Promise<void> {
    return this.#requireApi().delete(`/volumes/${name}`);
  }

  async find(task: string): Promise<ExecutorContainer | undefined> {
    const removeRest = async () => (await this.#findInEngine(task))?.remove();
    return this.#finished.find(task, removeRest) ?? this.#findInEngine(task);
  }

  async #findInEngine(task: string): Promise<ExecutorContainer | undefined> {
    const api = this.#api;
    const [listed] = await this.#listByLabel(`${taskLabel}=${task}`);
    if (api === undefined || listed === undefined) return undefined;
    const path = `/containers/${listed.Id}`;
    const { State, Config, HostConfig, Image, Mounts } = await inspectContainer(api, listed.Id, [
      "State",
      "Config",
      "HostConfig",
      "Image",
      "Mounts",
    ]);
    const container: ExecutorContainer = {
      pid: State.Running ? State.Pid : undefined,
      isInEngine: true,
      stopSignal: Config.StopSignal || undefined,
      ...(State.Running && (await imageDefaults(api, Image))),
      volumes: () =>
        Mounts.filter(({ Type, Destination }) => Type === "volume" && !isReservedPath(Destination)).map(
          ({ Name = "", Source, Destination }) => ({
            target: resolve("/", Destination),
            directory: Source,
            isAnonymous: isId(Name), // engines name them with 64 random hexadecimal digits
          }),
        ),
      endpoints: () => this.#endpointsOf(State.Pid),
      async wait(signal) {
        if (!State.Running) return State.Status === "created" ? null : State.ExitCode;
        return z
          .object({ StatusCode: z.number() })
          .parse(JSON.parse(await api.post(`${path}/wait`, undefined, signal))).StatusCode;
      },
      // Podman 4.3 never reports an OOM kill, and with cgroup v1, no engine does if the whole host ran out of memory.
      wasOomKilled: async () =>
        (await findContainer(api, listed.Id, ["State"]))?.State.OOMKilled === true ||
        isOomKillLogged(listed.Id),
      exec(Args, signal, onOutput, onStart) {
        const start = (marker: string) =>
          engineExec(api, listed.Id, ExecCreate.parse({ Args, Env: [marker], OpenStdin: false }), undefined);
        return runCheck(State.Pid, start, signal, onOutput, onStart);
      },
      execAttached: (request, terminal) => engineExec(api, listed.Id, request, terminal),
      async *output({ tail = "all", since = 0, follow }, signal) {
        const logs = `${path}/logs?stdout=1&stderr=1&timestamps=1&follow=${follow}`;
        // Podman garbles lines when it applies `tail` or `since`. Its own API frames pieces even with a TTY.
        const isDocker = api.name === "Docker";
        const url = isDocker ? `${logs}&tail=${tail}&since=${since / 1000}` : `/v4.0.0/libpod${logs}`;
        const chunks = await api.open(url, signal);
        if (chunks !== undefined) yield* logPieces(chunks, isDocker && Config.Tty);
      },
      async start() {
        await api.post(`${path}/start`, undefined, AbortSignal.timeout(startTimeoutMs));
      },
      async stop(signal) {
        if (State.Running) await api.post(`${path}/stop`, undefined, signal);
      },
      async kill(signal) {
        await api.post(`${path}/kill?signal=${parseSignal(signal)}`);
      },
      async guardsVolumes() {
        const volumes = container.volumes();
        if (volumes.every(({ isAnonymous }) => isAnonymous)) return false;
        if (volumes.some(({ isAnonymous, directory }) => isAnonymous && holdsFile(directory))) return false;
        return (await writableLayerBytes(api, listed.Id)) <= smallLayerBytes;
      },
      discardFiles: async (signal) => {
        const hasLog = HostConfig?.LogConfig?.Type !== "none";
        await this.#finished.replace(
          task,
          container,
          hasLog ? container.output({ follow: false }, signal) : [],
          signal,
        );
      },
      remove: () => api.delete(`${path}?force=1&v=1`),
    };
    return container;
  }

  /**
   * Lists task containers by label. The container name must also end with the task ID, because an image
   * created from a task with `docker commit` passes the label on to unrelated containers.
   */
  async #listByLabel(label: string) {
    const api = this.#api;
    if (api === undefined && this.#hasBackends())
      throw new WeftError(
        "ENGINE",
        `tasks are running in Podman, but its socket ${this.#engines.podmanSocket} is missing. Run systemctl enable --now podman.socket`,
      );
    if (api === undefined) return [];
    const filters = { label: [label] };
    const listed = await listContainers(api, ["Id", "Names", "Labels"], { all: true, filters });
    return listed.filter(({ Names, Labels: { [taskLabel]: task = "" } }) =>
      Names.some((name) => isId(task) && name.endsWith(`.${shortId(task)}`)),
    );
  }

  /** Whether any Docker or Podman container is a service backend. Works while the engine API is down. */
  #hasBackends(): boolean {
    return this.#controller
      .sandboxes()
      .filter((container) => container.info().externalNetns !== undefined)
      .some((container) =>
        container.endpoints().some((endpoint) => endpoint.record().join?.backend !== undefined),
      );
  }

  /** Finds the sandbox by its network namespace, because each engine names sandboxes differently. */
  #endpointsOf(pid: number): readonly Endpoint[] {
    const inodeOf = (path: string) => statSync(path, { throwIfNoEntry: false })?.ino;
    const netns = inodeOf(`/proc/${pid}/ns/net`);
    if (netns === undefined) return [];
    return (
      this.#controller
        .sandboxes()
        .find(({ key }) => inodeOf(key) === netns)
        ?.endpoints() ?? []
    );
  }
}

/** Throws INVALID_OPTION. The managers check this too, but the node may have been away or joined later. */
async function checkSubpaths(api: EngineApi, { container }: FilledTask): Promise<void> {
  if (!hasSubpath(container)) return;
  const [problem] = subpathProblem(container, { name: api.name, major: await api.majorVersion() });
  if (problem !== undefined) throw new WeftError("INVALID_OPTION", problem);
}

/** Reads an image's health check and ports. Podman 4 reports health checks only in the libpod API. */
async function imageDefaults(
  api: EngineApi,
  image: string,
): Promise<Pick<ExecutorContainer, "health" | "imagePorts">> {
  const config = z.object({ Healthcheck: ImageHealth, ExposedPorts: ImagePorts });
  const path = `${api.name === "Podman" ? "/v4.0.0/libpod" : ""}/images/${image}/json`;
  const { Healthcheck, Config } = await api.get(
    path,
    z.object({ Healthcheck: ImageHealth, Config: config.nullish() }),
  );
  return {
    health: Healthcheck ?? Config?.Healthcheck,
    imagePorts: Config?.ExposedPorts,
  };
}

/** Creates a volume and verifies its options, since engines silently reuse an existing volume. */
async function createVolume(api: EngineApi, { Name, ...Volume }: VolumeCreate): Promise<void> {
  const response = await api.post("/volumes/create", {
    Name,
    DriverOpts: Volume.Options,
    Labels: Volume.Labels,
  });
  const { Options } = EngineVolume.pick({ Options: true }).parse(JSON.parse(response));
  const { type, device, o } = Options; // Podman adds its own options
  if (Object.keys(Volume.Options).length > 0 && !deepEqual({ type, device, o }, Volume.Options))
    throw new WeftError(
      "VOLUME_EXISTS",
      `volume ${Name} already exists with different options. Choose another name, or delete the volume and its data with ${api.name.toLowerCase()} volume rm ${Name} on the node`,
    );
}
