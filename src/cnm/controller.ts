import type { VirtualService } from "../balancer/index.ts";
import {
  Events,
  type Family,
  type Id,
  type IpAddress,
  type Prefix,
  runAll,
  WeftError,
} from "../core/index.ts";
import type { HostPart } from "../drivers/index.ts";
import { type Feature, selectedAddresses } from "../facts/index.ts";
import { BuiltinAllocator } from "../ipam/index.ts";
import { StoreJournal } from "../reconciler/index.ts";
import { type MeshProblem, setServices } from "./balancing/set-services.ts";
import { ConnectionLimit } from "./conntrack/connection-limit.ts";
import type { CnmContext, ControllerEvent } from "./context.ts";
import type { ControllerOptions, ControllerParts } from "./controller-options.ts";
import { openParts } from "./controller-parts.ts";
import { createContext } from "./create-context.ts";
import { hearOfRemotes, type RemoteNews } from "./endpoints/remote-endpoints.ts";
import { HostDrivers } from "./host-drivers.ts";
import { CountedKernel } from "./metrics/counted-kernel.ts";
import { type ControllerStats, statsOf } from "./metrics/stats.ts";
import { applyHostResolvConf } from "./names/host-resolv-conf.ts";
import { createNetwork, freeSubnet, type SubnetSearch } from "./networks/create-network.ts";
import type { EngineFolders } from "./networks/engine-files.ts";
import { deleteNetwork, moveEngineFiles, Network } from "./networks/network.ts";
import type { NetworkOptions } from "./networks/network-options.ts";
import { ensurePredefined, type PredefinedNetworks } from "./networks/predefined-networks.ts";
import type { Verb } from "./operations.ts";
import { driverPlans, removeDriverPlans } from "./plans.ts";
import { hearLookup } from "./policies/lookups.ts";
import { Policies } from "./policies/policies.ts";
import { OwnRecords } from "./records/own-records.ts";
import type { HostServiceRecord, NetworkRecord, RemoteRecord } from "./records/records.ts";
import { stageChangedFacts } from "./recovery/changed-facts.ts";
import { type HostDrift, hostDrifts, lostPortDrifts, type Unrepaired } from "./recovery/drift.ts";
import { hostLock } from "./recovery/interrupted-removals.ts";
import { applyFirewallChange } from "./recovery/other-firewalls.ts";
import { repairHost } from "./recovery/repair-host.ts";
import { restore } from "./recovery/restore.ts";
import { type RepairCounters, SelfRepair } from "./recovery/self-repair.ts";
import {
  checkSandbox,
  createSandbox,
  type InitialEndpoint,
  type SandboxOptions,
} from "./sandboxes/create-sandbox.ts";
import { Sandbox } from "./sandboxes/sandbox.ts";
import { type TwinStep, twinParts } from "./twin/twin.ts";

/** The options of a new sandbox, with the endpoints to create in it. */
export interface NewSandbox extends SandboxOptions {
  readonly endpoints?: readonly (Omit<InitialEndpoint, "network"> & {
    readonly network: Pick<Network, "id">;
  })[];
}

/** A controller that changes nothing on the host; see {@link Controller.twin}. */
export interface Twin {
  readonly controller: Controller;
  /** Returns the changes to the twin's kernel so far. */
  steps(): readonly TwinStep[];
  close(): Promise<void>;
}

/**
 * Manages the networks, endpoints and sandboxes of one host, by Docker's Container Network Model. A network namespace
 * and a root folder can each have only one controller. When the controller is closed or its process dies, the networks
 * keep working, and the next controller takes them over.
 */
export class Controller {
  /** Events that no caller is waiting for, such as failures in the background. */
  readonly events = new Events<ControllerEvent>();
  /** The policies of the networks, and their flows. */
  readonly policies: Policies;
  readonly drivers: HostDrivers;
  readonly connectionLimit: ConnectionLimit;
  readonly #context: CnmContext;
  readonly #parts: ControllerParts;
  readonly #allocator: BuiltinAllocator;
  readonly #kernel: CountedKernel;
  readonly #journal: StoreJournal;
  readonly #repair: SelfRepair;
  readonly #unsubscribers: (() => unknown)[] = [];
  #closed = false;

  private constructor(parts: ControllerParts) {
    this.#parts = parts;
    this.#allocator = new BuiltinAllocator({ hostId: parts.hostId, localPools: parts.defaultAddressPools });
    this.#kernel = new CountedKernel(parts.kernel, parts.clock);
    this.#journal = new StoreJournal(parts.store);
    const inner = { ...parts, kernel: this.#kernel };
    this.#context = createContext(inner, this.#journal, this.#allocator, this.events);
    this.#repair = new SelfRepair(this.#context);
    this.policies = new Policies(this.#context);
    this.drivers = new HostDrivers(this.#context);
    this.connectionLimit = new ConnectionLimit(this.#context);
    parts.hearLookups?.((lookup) => this.#run(() => hearLookup(this.#context, lookup)).catch(() => {})); // the controller is closed
  }

  /**
   * Opens a controller and makes the host match its records. Throws ROOT_REQUIRED, CONTROLLER_RUNNING with the other
   * process's id, SCHEMA_NEWER, INVALID_OPTION, and DRIVER_NOT_FOUND if the driver of an existing network is missing.
   * Then nothing was changed.
   */
  static async open(options: ControllerOptions): Promise<Controller> {
    return Controller.assemble(await openParts(options), options.onEvent);
  }

  /** Opens a controller with the given parts, such as a kernel in memory. Closes the parts when it is closed. */
  static async assemble(
    parts: ControllerParts,
    onEvent?: (event: ControllerEvent) => void,
  ): Promise<Controller> {
    const controller = new Controller(parts);
    if (onEvent !== undefined) controller.events.subscribe(onEvent);
    parts.subscribe?.((event) => controller.#context.events.emit(event));
    try {
      controller.#watchHost(); // before restore() reads the host, so that no later change is missed
      await controller.#journal.startOn(parts.facts.netnsIdentity(parts.hostNetnsPath));
      const context = controller.#context;
      await context.locks.run(hostLock, () => restore(context, controller.#allocator));
      controller.#repair.start();
      return controller;
    } catch (error) {
      await controller.close().catch(() => {}); // the caller needs the first error
      throw error;
    }
  }

  /**
   * Creates a network. Throws INVALID_NAME, INVALID_OPTION, INVALID_IPAM_CONFIG, DRIVER_NOT_FOUND, NETWORK_EXISTS,
   * NETWORK_PREDEFINED, POOL_OVERLAP, POOLS_EXHAUSTED, and errors of the driver and the kernel; then nothing of the
   * network remains.
   */
  async createNetwork(driver: string, name: string, options: NetworkOptions = {}): Promise<Network> {
    const record = await this.#run(
      () => createNetwork(this.#context, driver, name, options),
      "network create",
    );
    return new Network(this.#context, record);
  }

  /**
   * Creates the predefined networks `host`, `none` and `bridge` if they are missing, and updates `bridge` to the given
   * settings. Throws NETWORK_HAS_ENDPOINTS if `bridge` is in use and its settings have changed, and the errors of
   * {@link Controller.createNetwork}.
   */
  ensurePredefined(networks: PredefinedNetworks): Promise<void> {
    return this.#run(() => ensurePredefined(this.#context, networks), "networks ensure");
  }

  /** Returns the subnet that a new network would get. Throws POOLS_EXHAUSTED. */
  freeSubnet(family: Family, search: SubnetSearch): Promise<Prefix> {
    return this.#run(() => freeSubnet(this.#context, family, search));
  }

  /** Returns the network with this id, name or unique id prefix. Throws NETWORK_NOT_FOUND, AMBIGUOUS_ID. */
  network(nameOrId: string): Network {
    try {
      return new Network(this.#context, this.#context.tables.findNetwork(nameOrId));
    } catch (error) {
      throw this.#context.cluster?.whyAbsent(nameOrId) ?? error;
    }
  }

  /** Returns all networks, oldest first. */
  networks(): readonly Network[] {
    const records = [...this.#context.tables.networks.all()].filter(({ state }) => state !== "deleting");
    return records.sort((a, b) => a.created - b.created).map((record) => new Network(this.#context, record));
  }

  /**
   * Creates the sandbox of a container, with its endpoints. Throws SANDBOX_EXISTS, INVALID_NAME, INVALID_ADDRESS,
   * INVALID_OPTION, PORT_IN_USE, and the errors of {@link Sandbox.connect}; then nothing of the sandbox remains.
   */
  async createSandbox(containerId: string, wanted: NewSandbox = {}): Promise<Sandbox> {
    const { options, endpoints } = withNetworkIds(wanted);
    const record = await this.#run(
      () => createSandbox(this.#context, containerId, options, endpoints),
      "sandbox create",
    );
    return new Sandbox(this.#context, record, this.#parts.hostNetnsPath);
  }

  /**
   * Checks a new sandbox without creating it. Throws the errors that {@link Controller.createSandbox} would throw for
   * its options, as far as they can be found without allocating anything or changing the host.
   */
  checkSandbox(containerId: string, wanted: NewSandbox): void {
    const { options, endpoints } = withNetworkIds(wanted);
    checkSandbox(this.#context, containerId, options, endpoints);
  }

  /** Returns the sandbox with this id, container id or unique id prefix. Throws SANDBOX_NOT_FOUND, AMBIGUOUS_ID. */
  sandbox(idOrContainer: string): Sandbox {
    return new Sandbox(
      this.#context,
      this.#context.tables.findSandbox(idOrContainer),
      this.#parts.hostNetnsPath,
    );
  }

  /** Returns all sandboxes. */
  sandboxes(): readonly Sandbox[] {
    const records = [...this.#context.tables.sandboxes.all()].filter(({ state }) => state !== "deleting");
    return records.map((record) => new Sandbox(this.#context, record, this.#parts.hostNetnsPath));
  }

  /**
   * Returns what this host has heard about endpoints of a network on other hosts. It hears of them only while it has an
   * endpoint of the network itself.
   */
  remotes(network: Id): readonly RemoteRecord[] {
    return this.#context.tables.remotes.of(network);
  }

  /**
   * Takes what other hosts told of their endpoints. {@link remotes} returns it at once, and the promise resolves when the
   * host can reach the endpoints. Failures are reported as events.
   */
  hear(news: readonly RemoteNews[]): Promise<void> {
    return this.#run(() => hearOfRemotes(this.#context, news));
  }

  /** Returns what {@link setServices} was last given, with the ports that are open on this host. */
  services(): readonly HostServiceRecord[] {
    return [...this.#context.tables.services.all()].filter(({ isDraining }) => !isDraining);
  }

  /** Returns this host's present addresses that the selector of a service's port chooses. Throws KernelError. */
  selectedAddresses(selector: string): readonly IpAddress[] {
    return selectedAddresses(this.#context.facts, selector);
  }

  /**
   * Replaces the services of all networks: their names, their VIPs in the sandboxes, and their ports on this host.
   * Endpoint.setBackend() gives a service its tasks. Returns the ports that could not be opened; the next call tries them again.
   * A service that is no longer listed keeps its established connections for as long as each call's `hasTasks` returns true for it.
   */
  setServices(
    services: readonly VirtualService[],
    hasTasks: (removed: VirtualService) => boolean = () => false,
  ): Promise<readonly MeshProblem[]> {
    return this.#run(() => setServices(this.#context, services, hasTasks));
  }

  /**
   * Asks the drivers again for a part of what they need for all their networks together, and makes the host match. Throws
   * KernelError.
   */
  async planHost(part: HostPart): Promise<void> {
    await this.#run(async () => {
      await this.#context.reconciler.change(driverPlans(this.#context, [part]));
      if (part === "wireguard") await applyFirewallChange(this.#context); // a relay forwards packets
    });
  }

  /** Moves the files by which container engines know the networks. Throws FILE_EXISTS; then the files stay where they are. */
  setEngineFolders(folders: EngineFolders): Promise<void> {
    return this.#run(() => moveEngineFiles(this.#context, folders));
  }

  /** Returns the differences between the host and the records. They arise when another program changes the host. */
  drift(): Promise<readonly HostDrift[]> {
    return this.#run(async () => {
      await stageChangedFacts(this.#context);
      const drifts = await this.#context.reconciler.drift();
      return [...hostDrifts(this.#context, drifts), ...lostPortDrifts(this.#context)];
    }, "drift");
  }

  /** Makes the host match the records, and retries deletions that failed. Returns everything that is still wrong. */
  repair(): Promise<readonly Unrepaired[]> {
    return repairHost(this.#context);
  }

  /** Counts the automatic repairs since this controller was opened. */
  get repairs(): RepairCounters {
    return this.#repair.counters;
  }

  /** Returns the figures for metrics. Never rejects: the figures of a thread that does not answer are left out. */
  stats(): Promise<ControllerStats> {
    return statsOf(this.#context, this.#parts.threads ?? {}, this.#kernel, this.repairs);
  }

  /** Returns the kernel features that weft can use, with the module to load for each missing one. */
  features(): readonly Feature[] {
    return this.#context.facts.features();
  }

  /**
   * Returns a folder of the controller's store for the embedding program's records; see {@link OwnRecords}. Throws
   * INVALID_NAME.
   */
  own(name: string): OwnRecords {
    return new OwnRecords(this.#context.store, this.#context.operations, name);
  }

  /**
   * Writes a consistent copy of all records to a new file (mode 0600). Throws FILE_EXISTS, DISK_FULL or STORE; then no
   * file is left. {@link restoreRecords} reads the copy.
   */
  backup(file: string): Promise<void> {
    return this.#run(() => this.#context.store.backup(file), "backup");
  }

  /** The number of commits to the store, across restarts. */
  get revision(): number {
    return this.#context.store.revision;
  }

  /**
   * Returns a copy of this controller for dry runs. It has the current records and allocations, the kernel objects that
   * the reconciler knows, and the host's facts, but its store, kernel and ports are in memory. `steps` returns what was
   * done to its kernel; call its `idle()` first to include background work. Random names and MAC addresses differ from
   * those of a real run.
   */
  twin(): Promise<Twin> {
    return this.#run(async () => {
      const { parts, begin, steps } = await twinParts(this.#parts, this.#context);
      const controller = await Controller.assemble(parts);
      await controller.idle();
      begin();
      return { controller, steps, close: () => controller.close() };
    }, "twin");
  }

  /** Resolves when everything that was deleted is gone from the kernel and its addresses are free. */
  async idle(): Promise<void> {
    await this.#context.background.idle();
    await this.#context.reconciler.idle();
  }

  /**
   * Closes the controller. Sandboxes can no longer resolve names; everything else keeps working. It is safe to call it
   * twice.
   */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await runAll("close", [
      ...this.#unsubscribers,
      () => this.#context.operations.end(),
      () => this.idle(),
      () => this.#context.reconciler.close(),
      () => this.#context.store.flush(),
      ...this.#parts.onClose,
    ]);
  }

  /**
   * Deletes all sandboxes and networks, restores every host setting that weft changed, deletes the contents of the root
   * folder, and closes the controller. If something cannot be deleted, throws and keeps the records, so that the next
   * controller can try again.
   */
  async purge(): Promise<void> {
    await this.#run(async () => {}); // throws if the controller is closed
    const deletions = [
      () => this.setServices([]),
      ...this.sandboxes().map((sandbox) => () => sandbox.delete()),
      () => this.idle(),
      // Configuration networks are deleted last, because other networks depend on them.
      ...this.#networksLast(({ configOnly }) => configOnly).map((network) => async () => {
        for (const endpoint of network.endpoints()) await endpoint.delete({ force: true });
        await this.#run(() => deleteNetwork(this.#context, network, true), "network delete");
      }),
      () => this.idle(),
      () => this.connectionLimit.reconcile(), // no source is left, so this removes its table
      () => this.#run(() => removeDriverPlans(this.#context)),
      () => this.#refuseIfAnythingIsLeft(),
    ];
    try {
      await runAll("purge", deletions);
    } finally {
      await this.close();
    }
    await runAll("purge", this.#parts.onPurge);
  }

  #networksLast(isLast: (record: NetworkRecord) => boolean): readonly Network[] {
    const networks = this.networks();
    const last = networks.filter((network) => isLast(network.info()));
    return [...networks.filter((network) => !last.includes(network)), ...last];
  }

  /** Throws TEARDOWN if records are left. The next start needs them to try the removal again. */
  #refuseIfAnythingIsLeft(): void {
    const { networks, endpoints, sandboxes } = this.#context.tables;
    const remaining = [...networks.ids(), ...endpoints.ids(), ...sandboxes.ids()].length;
    if (remaining > 0)
      throw new WeftError(
        "TEARDOWN",
        `${remaining} networks, endpoints or sandboxes could not be removed: open the controller again to retry`,
      );
  }

  /** Subscribes to changes of the host. */
  #watchHost(): void {
    const { operations, facts } = this.#context;
    const stop = facts.followResolvConf(() => {
      // Fails only if the controller is being closed. The next controller reads the file again.
      operations.run(() => applyHostResolvConf(this.#context)).catch(() => {});
    });
    this.#unsubscribers.push(stop);
    if (!this.#parts.selfRepair) return;
    const unsubscribe = facts.followHost((change) => this.#repair.onHostChange(change));
    this.events.subscribe((event) => this.#repair.onEvent(event));
    this.#unsubscribers.push(() => this.#repair.stop(), unsubscribe);
  }

  #run<T>(work: () => Promise<T>, verb?: Verb): Promise<T> {
    return this.#context.operations.run(work, verb);
  }
}

function withNetworkIds({ endpoints = [], ...options }: NewSandbox): {
  readonly options: SandboxOptions;
  readonly endpoints: readonly InitialEndpoint[];
} {
  return { options, endpoints: endpoints.map(({ network, ...rest }) => ({ ...rest, network: network.id })) };
}
