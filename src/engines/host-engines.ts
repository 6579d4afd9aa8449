import { existsSync } from "node:fs";
import { z } from "zod";
import {
  type Attach,
  type AttachResult,
  containerLabel,
  type Detach,
  type Engine,
  type EngineAdd,
  type EngineChanges,
  type EngineName,
  type EngineOperations,
  isSocketAlive,
} from "../api/index.ts";
import type { ContainerRegistry } from "../containers/index.ts";
import { endpointView, isPodmanNetns } from "../containers/index.ts";
import { KeyedLock, localSearchDomain, messageOf, WeftError } from "../core/index.ts";
import { recordOf, Table } from "../core/store/index.ts";
import { type EngineDirs, type Sandbox, searchDomains } from "../network/cnm/index.ts";
import { DockerEngine, type DockerEngineInit, dockerSocket } from "./docker/docker-engine.ts";
import { EngineApi } from "./engine-api.ts";
import { EngineDataDirs } from "./engine-data-dirs.ts";
import { EngineNames } from "./engine-names.ts";
import { describePodmanContainer, findPodmanVersion, podmanSocket } from "./podman-engine.ts";
import {
  backendOf,
  hasPodmanFiles,
  networksHiddenBy,
  type PodmanBackend,
  podmanDirs,
  removePodmanFiles,
  writePodmanFiles,
} from "./podman-files.ts";
import { isTested, isTooOld } from "./tested-versions.ts";

export interface HostEnginesInit extends DockerEngineInit {
  readonly registry: ContainerRegistry;
  /** Directories from the daemon configuration, which override Podman's defaults. */
  readonly engineDirs: EngineDirs;
  /** Lists the volumes that services need and that the current task runtime holds. */
  readonly volumesLeftBehind: () => Promise<readonly string[]>;
  /** Root of the host filesystem. Defaults to `/`. */
  readonly root?: string;
}

/** An engine registered with `weft engine add`. */
const EngineRecord = z.discriminatedUnion("name", [
  recordOf({ name: z.literal("docker"), socket: z.string() }),
  recordOf({ name: z.literal("podman"), socket: z.string(), backend: z.enum(["cni", "netavark"]) }),
]);
type EngineRecord = z.infer<typeof EngineRecord>;

export const engineTable = new Table("engine", EngineRecord);

/** Manages the container engines registered on this host: at most one Docker and one Podman. */
export class HostEngines implements EngineOperations {
  readonly #init: HostEnginesInit;
  readonly #root: string;
  readonly #lock = new KeyedLock();
  /** Podman containers whose label lookup failure has already been logged. */
  readonly #warned = new Set<string>();
  readonly #podmanNames: EngineNames;
  readonly #dataDirs: EngineDataDirs;
  #docker: DockerEngine | undefined;

  constructor(init: HostEnginesInit) {
    this.#init = init;
    this.#root = init.root ?? "/";
    this.#podmanNames = new EngineNames(init.controller, isInPodman);
    this.#dataDirs = new EngineDataDirs(init.clock, this.#root);
  }

  /** The Docker Engine, if one is registered. */
  get docker(): Pick<DockerEngine, "api" | "sync"> | undefined {
    return this.#docker;
  }

  /** Whether an engine is registered, in which case it runs image-based tasks. */
  get hasEngine(): boolean {
    return this.#records().length > 0;
  }

  /** Whether an engine is registered, in which case it gets weft's networks. */
  isAdded(engine: EngineApi["name"]): boolean {
    return this.#record(engine === "Docker" ? "docker" : "podman") !== undefined;
  }

  /** Path of the Docker API socket, which may not exist. */
  get dockerSocket(): string {
    return this.#record("docker")?.socket ?? dockerSocket;
  }

  /** Path of the Podman API socket, which exists only if the API is enabled. */
  get podmanSocket(): string {
    return this.#record("podman")?.socket ?? podmanSocket;
  }

  engines(): Promise<readonly Engine[]> {
    return Promise.all(this.#records().map((record) => this.#inspect(record)));
  }

  /** Returns the registered engines, with the directories that hold their images and volumes. Never rejects. */
  added(): Promise<readonly { readonly api: EngineApi; readonly dir: string }[]> {
    return Promise.all(
      this.#records().map(async ({ name, socket }) => ({
        api: new EngineApi(socket, name === "docker" ? "Docker" : "Podman"),
        dir: await this.#dataDirs.find(name, socket),
      })),
    );
  }

  /** See {@link EngineDataDirs.hasUnlimitedLogs}. */
  hasUnlimitedLogs({ name }: Pick<EngineApi, "name">): Promise<boolean> {
    return name === "Docker"
      ? this.#dataDirs.hasUnlimitedLogs("docker", this.dockerSocket)
      : this.#dataDirs.hasUnlimitedLogs("podman", this.podmanSocket);
  }

  /** See {@link EngineDataDirs.volumesOnDisk}. */
  volumesOnDisk(name: EngineName) {
    return this.#dataDirs.volumesOnDisk(name, name === "docker" ? this.dockerSocket : this.podmanSocket);
  }

  /** Reconnects to the registered engines at startup. Errors are logged and don't stop the daemon. */
  async restore(): Promise<void> {
    for (const record of this.#records())
      await this.#start(record).catch((error: unknown) =>
        this.#init.log.error(
          { component: record.name, err: error },
          "failed to set up weft networking for container engine",
        ),
      );
  }

  /** Registers an engine. Throws ENGINE (unavailable), SOCKET_IN_USE, FILE_EXISTS or VOLUME_CONFLICT. */
  addEngine({ Name, Socket, Force }: EngineAdd): Promise<EngineChanges> {
    return this.#lock.run(Name, async () => {
      const takesOver = this.#taskRuntime !== Name && this.#taskRuntime !== "docker";
      if (takesOver && !Force) await this.#assertNoVolumes(`add ${Name}`);
      const { Changes, Warnings } = await (Name === "docker"
        ? this.#addDocker(Socket ?? dockerSocket)
        : this.#addPodman(Socket ?? podmanSocket, Force === true));
      const { Version = "", Problems = [] } = (await this.engines()).find((one) => one.Name === Name) ?? {};
      const untested = isTooOld(Name, Version) ? [`weft has not been tested with ${Name} ${Version}`] : [];
      return { Changes, Warnings: [...Warnings, ...untested, ...Problems] };
    });
  }

  /** The runtime for this node's image-based tasks. */
  get #taskRuntime(): string {
    return this.#record("docker")?.name ?? this.#record("podman")?.name ?? "weft";
  }

  /** Volumes belong to a runtime, so throws VOLUME_CONFLICT if replacing it would leave services' data behind. */
  async #assertNoVolumes(action: string): Promise<void> {
    const names = await this.#init.volumesLeftBehind();
    if (names.length === 0) return;
    throw new WeftError(
      "VOLUME_CONFLICT",
      `cannot ${action}: services would no longer see their data in ${this.#taskRuntime} volume ${names.join(", ")}. ` +
        `To take a volume along, scale its service to 0 and run weft volume export -o ${names[0]}.tar ${names[0]} on a manager. ` +
        `Then repeat this command with --force, run weft volume import ${names[0]} ${names[0]}.tar on the manager, and scale the service back up. ` +
        "If you don't need the data, just use --force",
    );
  }

  async #addDocker(socket: string): Promise<EngineChanges> {
    const record = { name: "docker", socket } as const;
    const previous = this.#record("docker");
    const version = await new EngineApi(socket).version();
    await this.close();
    try {
      await this.#start(record);
      await this.#docker?.sync();
      await this.#put(record);
    } catch (error) {
      await this.close();
      if (previous !== undefined) await this.#start(previous);
      throw error;
    }
    const Changes = [
      `connected to Docker ${version} at ${socket}`,
      "weft networks are now available in Docker",
    ];
    return { Changes, Warnings: [] };
  }

  async #addPodman(socket: string, force: boolean): Promise<EngineChanges> {
    const backend = backendOf(await findPodmanVersion(socket, this.#root));
    const hidden = force ? [] : networksHiddenBy(backend, this.#root);
    if (hidden.length > 0)
      throw new WeftError(
        "ENGINE",
        `cannot add podman: Podman 4 has to switch to CNI, which would cut off the containers on its networks ${hidden.join(", ")}. Upgrade to Podman 5, or remove those containers, pass --force, and recreate the networks`,
      );
    const record = { name: "podman", socket, backend } as const;
    const isNew = this.#record("podman")?.backend !== backend;
    await this.#start(record);
    const Changes = writePodmanFiles(backend, this.#root);
    await this.#put(record);
    const dir = this.#dirsWith(backend)[backend];
    if (isNew) Changes.push(`enabled syncing of network config files to ${dir}`);
    if (Changes.length === 0) Changes.push("Podman is already set up");
    const warning =
      "weft needs the Podman API to read container labels. Run systemctl enable --now podman.socket";
    return { Changes, Warnings: existsSync(socket) ? [] : [warning] };
  }

  /** Throws ENGINE_NOT_FOUND, VOLUME_CONFLICT, or ENGINE if the engine's containers are still using weft networks. */
  removeEngine(name: string, { force = false } = {}): Promise<EngineChanges> {
    return this.#lock.run(name, async () => {
      const record = this.#records().find((one) => one.name === name);
      if (record === undefined)
        throw new WeftError(
          "ENGINE_NOT_FOUND",
          `engine ${JSON.stringify(name)} not found. Run weft engine ls to list engines`,
        );
      if (this.#taskRuntime === name && !force) await this.#assertNoVolumes(`remove ${name}`);
      const changes =
        record.name === "docker"
          ? await this.#removeDocker(record)
          : await this.#removePodman(record.backend);
      await this.#init.records.transact((transaction) => engineTable.delete(transaction, name));
      return changes;
    });
  }

  async #removeDocker(record: EngineRecord): Promise<EngineChanges> {
    // Docker may have been uninstalled, so this must work without it.
    if (!(await isSocketAlive(record.socket))) {
      await this.close();
      const warning =
        "Docker is not running, so it still has weft's networks, which slow down its startup. To remove them, start Docker and run weft engine add docker && weft engine rm docker";
      return { Changes: [], Warnings: [warning] };
    }
    if (this.#docker === undefined) await this.#start(record);
    const names = (await this.#docker?.removeNetworks()) ?? [];
    await this.close();
    return { Changes: names.map((name) => `removed Docker network ${name}`), Warnings: [] };
  }

  async #removePodman(backend: PodmanBackend): Promise<EngineChanges> {
    const { registry, controller, engineDirs } = this.#init;
    const users = [...registry.all()]
      .filter(({ config }) => isPodmanNetns(config.Netns))
      .map(({ name }) => name);
    if (users.length > 0)
      throw new WeftError(
        "ENGINE",
        `weft networks are in use by Podman containers. Stop ${users.join(", ")} first. To stop service tasks, drain this node or leave the cluster`,
      );
    await controller.setEngineDirs(engineDirs);
    return removePodmanFiles(backend, this.#root);
  }

  async createAttachment(request: Attach): Promise<AttachResult> {
    const { attachments, controller, registry } = this.#init;
    const endpoint = (await attachments.attach(request)).record();
    void this.#fetchFromPodman(request); // awaiting would deadlock: Podman's API blocks until this attach returns
    const sandbox = endpoint.join?.sandbox ?? request.Name;
    // Include the host's domains, because Podman 5.0 to 5.3 replaces them with this list.
    const DnsSearch = [localSearchDomain, ...searchDomains(controller.sandbox(sandbox).info())];
    return { ...endpointView(endpoint, registry.find(sandbox)), DnsSearch };
  }

  /** Copies a container's metadata from Podman's API to its sandbox. Never rejects. */
  async #fetchFromPodman(request: Pick<Attach, "Container" | "Netns" | "Dns" | "Name">): Promise<void> {
    const { attachments, log } = this.#init;
    try {
      const description = await describePodmanContainer(this.podmanSocket, request);
      if (description === undefined) return await this.#podmanNames.skip(request.Netns);
      await attachments.describe(request.Container, description);
      await this.refreshPodmanNames();
    } catch (err) {
      if (!this.#warned.has(request.Container))
        log.warn({ component: "podman", container: request.Name, err }, "failed to read container labels");
      this.#warned.add(request.Container);
      await this.#podmanNames.skip(request.Netns).catch(() => {}); // queued queries also time out
    }
  }

  /**
   * Retries fetching missing Podman labels. Policies block traffic until the labels are known. Never rejects.
   */
  async refreshLabels(): Promise<void> {
    const { controller, registry } = this.#init;
    const unlabeled = controller
      .sandboxes()
      .filter((one) => isInPodman(one) && one.info().labels === undefined);
    const awaiting = unlabeled.flatMap(({ id }) => registry.get(id) ?? []);
    if (awaiting.length === 0) this.#warned.clear();
    for (const { name: Name, config } of awaiting)
      await this.#fetchFromPodman({ ...config, Name, Container: config.Labels[containerLabel] ?? "" });
  }

  /** Polls for changes to containers on Podman's own networks, which never call weft. Throws ENGINE. */
  async refreshPodmanNames(): Promise<void> {
    if (existsSync(this.podmanSocket))
      await this.#podmanNames.refresh(new EngineApi(this.podmanSocket, "Podman"));
  }

  removeAttachment({ Container, Interface }: Detach): Promise<void> {
    return this.#init.attachments.detach(Container, ({ join }) => join?.ifname === Interface);
  }

  async close(): Promise<void> {
    const docker = this.#docker;
    this.#docker = undefined;
    await docker?.close();
  }

  async #start(record: EngineRecord): Promise<void> {
    if (record.name === "podman") return this.#init.controller.setEngineDirs(this.#dirsWith(record.backend));
    const docker = new DockerEngine(this.#init, record.socket);
    await docker.start();
    this.#docker = docker;
  }

  #dirsWith(backend: PodmanBackend): EngineDirs {
    const { engineDirs } = this.#init;
    return engineDirs[backend] === undefined
      ? { ...engineDirs, ...podmanDirs(backend, this.#root) }
      : engineDirs;
  }

  /** Returns an engine's version and any problems with its setup. Never rejects. */
  async #inspect(record: EngineRecord): Promise<Engine> {
    const { name, socket } = record;
    const Problems: string[] = [];
    const lookup =
      name === "docker" ? new EngineApi(socket).version() : findPodmanVersion(socket, this.#root);
    const Version = await lookup.catch((error: unknown) => {
      Problems.push(messageOf(error));
      return "";
    });
    const hint = `Run weft engine add ${name} again`;
    if (name === "docker")
      Problems.push(...(this.#docker?.problems ?? [`the weft plugin is not running. ${hint}`]));
    else if (Version !== "" && backendOf(Version) !== record.backend)
      Problems.push(`weft was set up for a different major version of Podman. ${hint}`);
    else if (!hasPodmanFiles(record.backend, this.#root))
      Problems.push(`the weft plugin or its Podman settings are missing. ${hint}`);
    if (name === "docker" && Version !== "" && this.#docker !== undefined)
      Problems.push(...(await this.#docker.lostContainers().catch((error: unknown) => [messageOf(error)])));
    return { Name: name, Socket: socket, Version, Tested: isTested(name, Version), Problems };
  }

  #records(): readonly EngineRecord[] {
    return engineTable.list(this.#init.records);
  }

  #record<N extends EngineName>(name: N): (EngineRecord & { readonly name: N }) | undefined {
    return this.#records().find((record): record is EngineRecord & { name: N } => record.name === name);
  }

  async #put(record: EngineRecord): Promise<void> {
    await this.#init.records.transact((transaction) => engineTable.put(transaction, record.name, record));
  }
}

function isInPodman(sandbox: Sandbox): boolean {
  return isPodmanNetns(sandbox.info().externalNetns ?? "");
}
