import type { ContainerOperations, Created, EndpointConfig, NewEvent } from "../api/index.ts";
import {
  type Id,
  KeyedLock,
  newId,
  type Random,
  rejectShortId,
  settleAll,
  shortId,
  WeftError,
} from "../core/index.ts";
import { type Controller, checkName, type SandboxUpdate } from "../network/cnm/index.ts";
import { ContainerLifecycle, type ContainerLifecycleInit } from "./container-lifecycle.ts";
import { ContainerNetworks } from "./container-networks.ts";
import {
  assertAttachable,
  type ContainerConfig,
  type ContainerRecord,
  isActive,
  requireCommand,
  stopSignalOf,
} from "./container-record.ts";
import type { ContainerDefaults } from "./container-request.ts";
import {
  checkCapabilities,
  checkEnforceable,
  checkRequest,
  initialNetworks,
  warningsFor,
  withDefaults,
} from "./container-request.ts";
import { imageWarnings, withImage } from "./image-defaults.ts";
import type { Images } from "./images/index.ts";
import { type HandoverOptions, OpenSandboxes } from "./open-sandboxes.ts";
import { restoreContainers } from "./restore-containers.ts";
import { parseSignal } from "./runtime/index.ts";

export interface ContainerManagerInit
  extends Omit<ContainerLifecycleInit, "openSandboxes" | "lock" | "emit"> {
  readonly controller: Controller;
  readonly images: Pick<Images, "find" | "layersOf">;
  readonly random: Random;
  readonly config: ContainerDefaults;
  readonly emit: (event: NewEvent) => void;
}

interface CreateOptions {
  readonly start: boolean;
  readonly handover?: HandoverOptions | undefined;
  /** Set if the engine will report the labels later. See {@link ContainerManager.describe}. */
  readonly awaitsLabels?: boolean;
}

/** Implements the daemon's container operations, serialized per container. */
export class ContainerManager implements ContainerOperations {
  readonly #init: ContainerManagerInit;
  readonly #openSandboxes: OpenSandboxes;
  readonly #networks: ContainerNetworks;
  readonly #lock = new KeyedLock();
  readonly #lifecycle: ContainerLifecycle;
  /** Containers being created, which may not be in the registry yet. */
  readonly #drafts = new Map<Id, ContainerRecord>();

  constructor(init: ContainerManagerInit) {
    const { controller, registry } = init;
    this.#init = init;
    this.#openSandboxes = new OpenSandboxes(controller, registry);
    this.#networks = new ContainerNetworks(controller, registry, this.#openSandboxes);
    this.#lifecycle = new ContainerLifecycle({
      ...init,
      openSandboxes: this.#openSandboxes,
      lock: this.#lock,
      emit: (action, record, attributes) => this.#emit(action, record, attributes),
    });
  }

  get openSandboxes(): Pick<OpenSandboxes, "get" | "hasNamespace" | "ownerOf"> {
    return this.#openSandboxes;
  }

  /** Returns the names of matching containers, including stopped ones and those being created. */
  namesOf(matches: (record: ContainerRecord) => boolean): readonly string[] {
    const all = [...this.#init.registry.all(), ...this.#drafts.values()];
    return [...new Set(all.filter(matches).map(({ name }) => name))].sort();
  }

  /** Creates a container and, with `start`, waits until it is running. Rolls back on failure. */
  async createContainer(
    request: ContainerConfig,
    { start, handover, awaitsLabels }: CreateOptions,
  ): Promise<Created> {
    const { registry, random, clock, controller, images } = this.#init;
    if (request.Name !== "") checkName("container", request.Name);
    const name = request.Name === "" ? registry.generateName(random) : request.Name;
    const id = newId(random);
    const image = request.Command?.Image === undefined ? undefined : images.find(request.Command.Image);
    const merged = image === undefined ? request : withImage(request, image);
    checkRequest({ id, config: merged }); // the defaults below must not conflict with the request
    checkEnforceable(merged);
    const config = withDefaults(merged, this.#init.config);
    const draft: ContainerRecord = {
      id,
      name,
      created: clock.now(),
      config: { ...config, NetworkMode: this.#openSandboxes.recordedMode(config.NetworkMode) },
      ...(image && {
        image: image.id,
        imageLabels: Object.keys(merged.Labels).filter((key) => !Object.hasOwn(request.Labels, key)),
      }),
      ...(awaitsLabels && { awaitsLabels }),
      // Refer to networks by name, since one may be recreated while the container is stopped.
      networks: initialNetworks(config).map((endpoint) => ({
        ...endpoint,
        Network: controller.network(endpoint.Network).name,
      })),
      restarts: 0,
      stopped: false,
    };
    const networks = draft.networks.map(({ Network }) => controller.network(Network));
    const Warnings = [
      ...warningsFor(config, networks),
      ...(image === undefined ? [] : imageWarnings(image)),
      ...checkCapabilities(config, this.#openSandboxes.ownerOf(draft).config),
    ];
    registry.claim(name, id);
    this.#drafts.set(id, draft);
    try {
      await this.#lock.run(id, () => this.#createNow(draft, start, handover));
    } catch (error) {
      registry.unclaim(name, id);
      throw error;
    } finally {
      this.#drafts.delete(id);
    }
    this.#emit("create", draft);
    if (start && config.Command !== undefined) this.#emit("start", draft);
    const Notes = [...this.#openSandboxes.firewallNotes(draft)];
    return { Id: id, Warnings, ...(Notes.length > 0 && { Notes }) };
  }

  /** Starts a container unless it's running. Throws CONTAINER_NOT_FOUND, NO_COMMAND or the start error. */
  startContainer(reference: string): Promise<void> {
    return this.#locked(reference, async (record) => {
      if (record.process !== undefined) return;
      requireCommand(record);
      await this.#lifecycle.start({ ...record, restarts: 0 });
      this.#emit("start", record);
    });
  }

  /** Sends the stop signal, then SIGKILL after `timeout` seconds. A no-op if already stopped. */
  stopContainer(reference: string, { timeout }: { readonly timeout: number | undefined }): Promise<void> {
    return this.#locked(reference, async (record) => {
      if (!isActive(record)) return;
      await this.#lifecycle.stop(record, timeout);
      this.#emit("stop", record);
    });
  }

  restartContainer(reference: string, { timeout }: { readonly timeout: number | undefined }): Promise<void> {
    return this.#locked(reference, async (record) => {
      requireCommand(record);
      if (isActive(record)) await this.#lifecycle.stop(record, timeout, { keepOpen: true });
      await this.#lifecycle.start({ ...this.#init.registry.require(record.id), restarts: 0 });
      this.#emit("restart", record);
    });
  }

  /**
   * Sends a signal to the container, even while {@link stopContainer} is waiting for it to exit. SIGKILL or
   * the container's stop signal also disables automatic restarts. Throws CONTAINER_NOT_RUNNING or
   * INVALID_SIGNAL.
   */
  async killContainer(reference: string, { signal }: { readonly signal: string }): Promise<void> {
    const record = this.#init.registry.find(reference);
    const stops = preventsRestart(record, signal);
    const run = this.#lifecycle.run(record.id);
    if (run === undefined) return this.#killUnderLock(record.id, signal, stops);
    await run.kill(signal);
    this.#emit("kill", record, { signal });
    const isStopping = this.#lifecycle.isStopping(record.id); // if so, the stop call handles the exit
    if (stops && !isStopping)
      await this.#lock.run(record.id, () => this.#lifecycle.keepStopped(record.id, run));
  }

  /**
   * Removes a container. Without `force`, throws CONTAINER_RUNNING if it is running or another container
   * shares its network namespace.
   */
  async removeContainer(reference: string, { force }: { readonly force: boolean }): Promise<void> {
    const { registry } = this.#init;
    const { id, name } = registry.find(reference);
    rejectShortId("container", reference, name);
    if (force) await this.#lifecycle.run(id)?.kill("SIGKILL"); // even if a stop is in progress
    await this.#lock.run(id, async () => {
      const record = registry.require(id);
      if (isActive(record) && !force) {
        throw new WeftError(
          "CONTAINER_RUNNING",
          `cannot remove container ${record.name}: it is running. Stop it first, or use --force`,
        );
      }
      const [guest] = this.#openSandboxes.guestsOf(id);
      if (guest !== undefined && !force) {
        const user = registry.get(guest)?.name ?? shortId(guest); // no record until it starts
        throw new WeftError(
          "CONTAINER_RUNNING",
          `cannot remove container ${record.name}: container ${user} shares its network namespace. Stop that container first, or use --force`,
        );
      }
      if (isActive(record)) await this.#lifecycle.stop(record, 0, { signal: "SIGKILL" });
      if (registry.get(id) !== undefined) await this.#lifecycle.drop(record); // AutoRemove may have removed it
    });
  }

  /** Stops and removes all containers, even if some fail, then throws any errors. */
  async removeAll(): Promise<void> {
    const removals = Array.from(this.#init.registry.all(), async ({ id }) => {
      await this.stopContainer(id, { timeout: undefined });
      if (this.#init.registry.get(id) !== undefined) await this.removeContainer(id, { force: true });
    });
    await settleAll("remove containers", removals);
  }

  /**
   * Waits until the container has exited with no restart pending, returning immediately if it is not running.
   * Returns the exit code, or null if unknown.
   */
  async wait(reference: string, signal: AbortSignal): Promise<number | null> {
    let record = this.#init.registry.find(reference);
    while (isActive(record)) record = await this.#lifecycle.nextExit(record.id, signal);
    return record.ending?.code ?? null;
  }

  /** Starts the container and waits for this run to exit. Returns the exit code like {@link wait}. */
  async run(reference: string, signal: AbortSignal): Promise<number | null> {
    const { ended } = await this.#locked(reference, async (record) => {
      requireCommand(record);
      if (record.process !== undefined)
        throw new WeftError("CONTAINER_RUNNING", `container ${record.name} is already running`);
      await this.#lifecycle.start({ ...record, restarts: 0 });
      this.#emit("start", record);
      return { ended: this.#lifecycle.nextExit(record.id, signal) }; // subscribe before the exit can be recorded
    });
    return (await ended).ending?.code ?? null;
  }

  /**
   * Prepares a container for attach. If it has never run, creates the runtime container and leaves it to the
   * client to start. Throws CONTAINER_NOT_RUNNING or NO_COMMAND.
   */
  attach(reference: string): Promise<ContainerRecord> {
    return this.#locked(reference, async (record) => {
      requireCommand(record);
      assertAttachable(record);
      if (record.process === undefined) await this.#lifecycle.prepare(record);
      return record;
    });
  }

  /** Connects a container to another network. */
  connect(reference: string, endpoint: EndpointConfig, handover?: HandoverOptions): Promise<void> {
    return this.#locked(reference, async (record) => {
      this.#emit("connect", record, { network: await this.#networks.connect(record, endpoint, handover) });
    });
  }

  /**
   * Applies what an engine reports about its container, either completely or not at all. Only the sandbox is
   * written, since it owns this metadata. Throws CONTAINER_EXISTS or any error from `Sandbox.update`.
   */
  describe(reference: string, update: SandboxUpdate): Promise<void> {
    const { registry } = this.#init;
    return this.#locked(reference, async (record) => {
      const { name = record.name } = update;
      const isRenamed = name !== record.name;
      if (isRenamed) registry.claim(name, record.id); // a stopped container has a name but no sandbox
      try {
        await this.#openSandboxes.get(record.id)?.update(update);
      } finally {
        if (isRenamed) registry.unclaim(name, record.id);
        this.#openSandboxes.readMetadata(record);
      }
      if (isRenamed) this.#emit("rename", { ...record, name }, { oldName: record.name });
    });
  }

  /**
   * Disconnects a container from a network and returns the network's name. Throws ENDPOINT_NOT_FOUND if it is
   * not connected, and INVALID_OPTION for the network `host`.
   */
  disconnect(reference: string, networkReference: string): Promise<string> {
    return this.#locked(reference, async (record) => {
      const network = await this.#networks.disconnect(record, networkReference);
      this.#emit("disconnect", record, { network });
      return network;
    });
  }

  /** Restores containers at daemon startup: monitors running ones, and restarts or closes the rest. */
  restore(): Promise<void> {
    return restoreContainers({
      ...this.#init,
      openSandboxes: this.#openSandboxes,
      networks: this.#networks,
      lifecycle: this.#lifecycle,
      lock: this.#lock,
    });
  }

  /**
   * Stops waiting for containers to exit. Pending stop, remove and restart calls fail with ABORTED. Their
   * containers have already been signaled, and those being stopped will not be restarted.
   */
  abortWaits(): void {
    this.#lifecycle.abortWaits();
  }

  /** Stops monitoring containers and leaves them running. */
  close(): Promise<void> {
    return this.#lifecycle.close();
  }

  /** Signals a container that may be starting or restarting, once its lock is free. */
  #killUnderLock(id: Id, signal: string, stops: boolean): Promise<void> {
    return this.#locked(id, async (record) => {
      const run = this.#lifecycle.run(id);
      if (run === undefined && !(stops && record.restarting === true))
        throw new WeftError(
          "CONTAINER_NOT_RUNNING",
          `cannot kill container ${record.name}: it is not running`,
        );
      await run?.kill(signal);
      this.#emit("kill", record, { signal });
      if (stops) await this.#lifecycle.keepStopped(id, run);
    });
  }

  async #createNow(
    draft: ContainerRecord,
    start: boolean,
    handover: HandoverOptions | undefined,
  ): Promise<void> {
    const { registry } = this.#init;
    if (draft.config.Command !== undefined && !start) {
      this.#openSandboxes.check(draft);
      return registry.put(draft);
    }
    await this.#openSandboxes.open(draft, handover);
    try {
      if (draft.config.Command === undefined) await registry.put(draft);
      else await this.#lifecycle.start(draft);
      this.#openSandboxes.readMetadata(draft);
    } catch (error) {
      if (registry.get(draft.id) !== undefined) registry.stageDelete(draft);
      await this.#lifecycle.save(draft.id);
      this.#drafts.delete(draft.id);
      await this.#lifecycle.removeFiles(draft);
      throw error;
    }
  }

  #locked<T>(reference: string, work: (record: ContainerRecord) => Promise<T>): Promise<T> {
    const { id } = this.#init.registry.find(reference);
    return this.#lock.run(id, () => work(this.#init.registry.require(id)));
  }

  #emit(
    Action: string,
    { id, name }: ContainerRecord,
    attributes: Readonly<Record<string, string>> = {},
  ): void {
    this.#init.emit({
      Type: "container",
      Action,
      Actor: { Id: id, Name: name, Attributes: { container: name, ...attributes } },
    });
  }
}

/** Whether a signal counts as a manual stop, overriding the restart policy. Throws INVALID_SIGNAL. */
function preventsRestart({ config }: ContainerRecord, signal: string): boolean {
  const stopping = ["SIGKILL", stopSignalOf({ config })].map(parseSignal);
  return stopping.includes(parseSignal(signal)) && config.RestartPolicy.Name !== "no";
}
