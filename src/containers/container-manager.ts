import type {
  ContainerCreate,
  ContainerOperations,
  Created,
  EndpointConfig,
  NewEvent,
} from "../api/index.ts";
import { type Controller, checkName } from "../cnm/index.ts";
import {
  type Clock,
  type Id,
  type Jobs,
  KeyedLock,
  newId,
  type Random,
  refuseShortId,
  shortId,
  throwAll,
  WeftError,
} from "../core/index.ts";
import type { Images } from "../images/index.ts";
import { parseSignal } from "../runtime/index.ts";
import { CommandLifecycle, type CommandLifecycleInit, type CommandRunner } from "./command-lifecycle.ts";
import { ContainerNetworks, type Description } from "./container-networks.ts";
import { type ContainerRecord, refuseEnded, requireCommand, stopSignalOf } from "./container-record.ts";
import type { ContainerRegistry } from "./container-registry.ts";
import type { ContainerDefaults } from "./container-request.ts";
import {
  checkCapabilities,
  checkRequest,
  initialNetworks,
  warningsFor,
  withDefaults,
} from "./container-request.ts";
import { imageWarnings, withImage } from "./image-defaults.ts";
import { type HandoverOptions, OpenSandboxes } from "./open-sandboxes.ts";
import { restoreContainers } from "./restore-containers.ts";

/** The parts of a daemon that {@link ContainerManager} uses. */
export interface ContainerManagerInit {
  readonly controller: Controller;
  readonly registry: ContainerRegistry;
  readonly runner: CommandRunner;
  readonly images: Pick<Images, "find" | "layersOf">;
  readonly volumes: CommandLifecycleInit["volumes"];
  readonly onRun?: CommandLifecycleInit["onRun"];
  readonly clock: Clock;
  readonly jobs: Jobs;
  readonly random: Random;
  readonly config: ContainerDefaults;
  readonly emit: (event: NewEvent) => void;
  /** Called for errors for which no caller waits. */
  readonly onError: (what: string, error: unknown) => void;
}

/** Options of {@link ContainerManager.createSandbox}. */
interface CreateOptions {
  readonly start: boolean;
  readonly handover?: HandoverOptions | undefined;
  /** Set if an engine tells the labels later; see {@link ContainerManager.describe}. */
  readonly awaitsLabels?: boolean;
}

/** The operations on a daemon's containers. Operations on the same container run one after the other. */
export class ContainerManager implements ContainerOperations {
  readonly #init: ContainerManagerInit;
  readonly #openSandboxes: OpenSandboxes;
  readonly #networks: ContainerNetworks;
  readonly #lock = new KeyedLock();
  readonly #commands: CommandLifecycle;
  /** The containers that are being created. They may have no record yet. */
  readonly #drafts = new Map<Id, ContainerRecord>();

  constructor(init: ContainerManagerInit) {
    const { controller, registry, runner, images, volumes, onRun = () => {}, clock, jobs, onError } = init;
    this.#init = init;
    this.#openSandboxes = new OpenSandboxes(controller, registry);
    this.#networks = new ContainerNetworks(controller, registry, this.#openSandboxes);
    this.#commands = new CommandLifecycle({
      registry,
      openSandboxes: this.#openSandboxes,
      runner,
      images,
      volumes,
      onRun,
      clock,
      jobs,
      lock: this.#lock,
      emit: (action, record, facts) => this.#emit(action, record, facts),
      onError,
    });
  }

  /** The open sandboxes. */
  get openSandboxes(): Pick<OpenSandboxes, "get" | "hasNamespace" | "ownerOf"> {
    return this.#openSandboxes;
  }

  /** Returns the names of the containers that pass a test, also of stopped ones and of those that are being created. */
  namesOf(passes: (record: ContainerRecord) => boolean): readonly string[] {
    const all = [...this.#init.registry.all(), ...this.#drafts.values()];
    return [...new Set(all.filter(passes).map(({ name }) => name))].sort();
  }

  /**
   * Creates a container. With `start`, its command runs when this resolves. After an error, the container does not
   * exist.
   */
  async createContainer(
    request: ContainerCreate,
    { start, handover, awaitsLabels }: CreateOptions,
  ): Promise<Created> {
    const { registry, random, clock, controller, images } = this.#init;
    if (request.Name !== "") checkName("container", request.Name);
    const name = request.Name === "" ? registry.freeName(random) : request.Name;
    const id = newId(random);
    const image = request.Command?.Image === undefined ? undefined : images.find(request.Command.Image);
    const whole = image === undefined ? request : withImage(request, image);
    checkRequest({ id, config: whole }); // the defaults below must not conflict with the request
    const config = withDefaults(whole, this.#init.config);
    const draft: ContainerRecord = {
      id,
      name,
      created: clock.now(),
      config: { ...config, NetworkMode: this.#openSandboxes.recordedMode(config.NetworkMode) },
      ...(image && {
        image: image.id,
        imageLabels: Object.keys(whole.Labels).filter((key) => !Object.hasOwn(request.Labels, key)),
      }),
      ...(awaitsLabels && { awaitsLabels }),
      // Their names, because a network may be removed and created again while the sandbox is stopped.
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
    return { Id: id, Warnings };
  }

  /**
   * Starts the command. Does nothing if it is running. Throws CONTAINER_NOT_FOUND, NO_COMMAND, and the reason if the
   * command cannot start.
   */
  startContainer(reference: string): Promise<void> {
    return this.#locked(reference, async (record) => {
      if (record.process !== undefined) return;
      requireCommand(record);
      await this.#commands.start({ ...record, restarts: 0 });
      this.#emit("start", record);
    });
  }

  /**
   * Stops the command with its stop signal, and with SIGKILL after `timeout` seconds. Does nothing if it is not
   * running.
   */
  stopContainer(reference: string, { timeout }: { readonly timeout: number | undefined }): Promise<void> {
    return this.#locked(reference, async (record) => {
      if (!isActive(record)) return;
      await this.#commands.end(record, timeout);
      this.#emit("stop", record);
    });
  }

  /** Stops the command if it is running, and starts it. */
  restartContainer(reference: string, { timeout }: { readonly timeout: number | undefined }): Promise<void> {
    return this.#locked(reference, async (record) => {
      requireCommand(record);
      if (isActive(record)) await this.#commands.end(record, timeout, { keepOpen: true });
      await this.#commands.start({ ...this.#init.registry.require(record.id), restarts: 0 });
      this.#emit("restart", record);
    });
  }

  /**
   * Sends the command a signal, even while {@link stopContainer} waits for its end. After SIGKILL or the container's stop
   * signal, the command is not restarted. Throws CONTAINER_NOT_RUNNING and INVALID_SIGNAL.
   */
  async killContainer(reference: string, { signal }: { readonly signal: string }): Promise<void> {
    const record = this.#init.registry.find(reference);
    const stops = preventsRestart(record, signal);
    const run = this.#commands.run(record.id);
    if (run === undefined) return this.#killNext(record.id, signal, stops);
    await run.kill(signal);
    this.#emit("kill", record, { signal });
    const isEnding = this.#commands.isEnding(record.id); // the caller that stops the command decides what follows
    if (stops && !isEnding) await this.#lock.run(record.id, () => this.#commands.keepStopped(record.id, run));
  }

  /**
   * Removes a container. Unless `force` is true, throws CONTAINER_RUNNING if its command is running or another container
   * uses its namespace.
   */
  async removeContainer(reference: string, { force }: { readonly force: boolean }): Promise<void> {
    const { registry } = this.#init;
    const { id, name } = registry.find(reference);
    refuseShortId("container", reference, name);
    if (force) await this.#commands.run(id)?.kill("SIGKILL"); // even while `stopContainer` waits for its end
    await this.#lock.run(id, async () => {
      const record = registry.require(id);
      if (isActive(record) && !force) {
        throw new WeftError(
          "CONTAINER_RUNNING",
          `cannot remove sandbox ${record.name}: it is running: stop it first, or use force`,
        );
      }
      if (this.#openSandboxes.get(id)?.info().handover === true && !force)
        throw new WeftError(
          "CONTAINER_RUNNING",
          `cannot remove sandbox ${record.name}: Docker runs it: use docker rm, or force`,
        );
      const [guest] = this.#openSandboxes.guestsOf(id);
      if (guest !== undefined && !force) {
        const user = registry.get(guest)?.name ?? shortId(guest); // it has no record before its command starts
        throw new WeftError(
          "CONTAINER_RUNNING",
          `cannot remove sandbox ${record.name}: sandbox ${user} uses its network: stop that sandbox first, or use force`,
        );
      }
      if (isActive(record)) await this.#commands.end(record, 0, { signal: "SIGKILL" });
      if (registry.get(id) !== undefined) await this.#commands.drop(record); // with AutoRemove, end() removes it
    });
  }

  /** Stops and removes all containers. Continues after errors, and throws them at the end. */
  async removeAll(): Promise<void> {
    const outcomes = await Promise.allSettled(
      Array.from(this.#init.registry.all(), async ({ id }) => {
        await this.stopContainer(id, { timeout: undefined });
        if (this.#init.registry.get(id) !== undefined) await this.removeContainer(id, { force: true });
      }),
    );
    throwAll(
      "remove sandboxes",
      outcomes.flatMap((one) => (one.status === "rejected" ? [one.reason] : [])),
    );
  }

  /**
   * Resolves when the command has ended and will not be restarted, or at once if it is not running. Returns the exit
   * code, or null if it is unknown.
   */
  async wait(reference: string, signal: AbortSignal): Promise<number | null> {
    let record = this.#init.registry.find(reference);
    while (isActive(record)) record = await this.#commands.next(record.id, signal);
    return record.ending?.code ?? null;
  }

  /** Starts the command and resolves when this run has ended. Returns the exit code as {@link wait} does. */
  async run(reference: string, signal: AbortSignal): Promise<number | null> {
    const { ended } = await this.#locked(reference, async (record) => {
      requireCommand(record);
      if (record.process !== undefined)
        throw new WeftError("CONTAINER_RUNNING", `sandbox ${record.name} is already running`);
      await this.#commands.start({ ...record, restarts: 0 });
      this.#emit("start", record);
      return { ended: this.#commands.next(record.id, signal) }; // must come before anybody can record the end
    });
    return (await ended).ending?.code ?? null;
  }

  /**
   * Prepares a container for a client that is about to attach. If its command was never started, creates the container,
   * and the client starts the command. Throws CONTAINER_NOT_RUNNING and NO_COMMAND.
   */
  attach(reference: string): Promise<ContainerRecord> {
    return this.#locked(reference, async (record) => {
      requireCommand(record);
      refuseEnded(record);
      if (record.process === undefined) await this.#commands.prepare(record);
      return record;
    });
  }

  /** Connects a container to another network. */
  connect(reference: string, endpoint: EndpointConfig, handover?: HandoverOptions): Promise<void> {
    return this.#locked(reference, async (record) => {
      this.#emit("connect", record, { network: await this.#networks.connect(record, endpoint, handover) });
    });
  }

  /** Gives an engine's container its name, labels and aliases. Throws CONTAINER_EXISTS and INVALID_NAME. */
  describe(reference: string, description: Description): Promise<void> {
    return this.#locked(reference, async (record) => {
      const { name = record.name } = description;
      await this.#networks.describe(record, description);
      if (name !== record.name) this.#emit("rename", { ...record, name }, { oldName: record.name });
    });
  }

  /**
   * Disconnects a container from a network and returns the network's name. Throws ENDPOINT_NOT_FOUND if it is not
   * connected, and INVALID_OPTION for the network `host`.
   */
  disconnect(reference: string, networkReference: string): Promise<string> {
    return this.#locked(reference, async (record) => {
      const network = await this.#networks.disconnect(record, networkReference);
      this.#emit("disconnect", record, { network });
      return network;
    });
  }

  /** Restores the containers of an earlier daemon. Follows running commands, and restarts or closes the others. */
  restore(): Promise<void> {
    const { registry, runner, onError } = this.#init;
    return restoreContainers({
      registry,
      runner,
      onError,
      openSandboxes: this.#openSandboxes,
      networks: this.#networks,
      commands: this.#commands,
      lock: this.#lock,
    });
  }

  /**
   * Stops waiting for the ends of commands. Pending calls that stop, remove or restart a container fail with ABORTED.
   * Their commands have already received the signal, and commands that were to be stopped are not restarted.
   */
  giveUp(): void {
    this.#commands.giveUp();
  }

  /** Stops following the commands. They continue to run. */
  close(): Promise<void> {
    return this.#commands.close();
  }

  /** Sends a signal to a container whose command was not running. It may be starting now, or wait for a restart. */
  #killNext(id: Id, signal: string, stops: boolean): Promise<void> {
    return this.#locked(id, async (record) => {
      const run = this.#commands.run(id);
      if (run === undefined && !(stops && record.restarting === true))
        throw new WeftError("CONTAINER_NOT_RUNNING", `cannot kill sandbox ${record.name}: it is not running`);
      await run?.kill(signal);
      this.#emit("kill", record, { signal });
      if (stops) await this.#commands.keepStopped(id, run);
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
      else await this.#commands.start(draft);
    } catch (error) {
      if (registry.get(draft.id) !== undefined) registry.noteGone(draft);
      await this.#commands.save(draft.id);
      this.#drafts.delete(draft.id);
      await this.#commands.removeFiles(draft);
      throw error;
    }
  }

  /** Runs `work` while no other operation changes the container. */
  #locked<T>(reference: string, work: (record: ContainerRecord) => Promise<T>): Promise<T> {
    const { id } = this.#init.registry.find(reference);
    return this.#lock.run(id, () => work(this.#init.registry.require(id)));
  }

  #emit(Action: string, { id, name }: ContainerRecord, facts: Readonly<Record<string, string>> = {}): void {
    this.#init.emit({
      Type: "container",
      Action,
      Actor: { Id: id, Name: name, Attributes: { container: name, ...facts } },
    });
  }
}

/** Returns true if the command is running or will be restarted. */
function isActive(record: ContainerRecord): boolean {
  return record.process !== undefined || record.restarting === true;
}

/**
 * Returns true if a signal means that the user wants to stop the command, so that the restart policy no longer applies.
 * Throws INVALID_SIGNAL.
 */
function preventsRestart({ config }: ContainerRecord, signal: string): boolean {
  const stopping = ["SIGKILL", stopSignalOf({ config })].map(parseSignal);
  return stopping.includes(parseSignal(signal)) && config.RestartPolicy.Name !== "no";
}
