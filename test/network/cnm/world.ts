import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { runAll } from "../../../src/core/index.ts";
import { LmdbStore, MemoryStore, type Store } from "../../../src/core/store/index.ts";
import { type HostFacts, LinuxFacts } from "../../../src/linux/facts/index.ts";
import {
  hostNetns,
  type Kernel,
  LinuxKernel,
  mountPrivateDir,
  type NetnsRef,
  openUdpAndTcp,
  unmountPrivateDir,
} from "../../../src/linux/kernel/index.ts";
import { hostSchema } from "../../../src/migrations/index.ts";
import { type ControllerDeps, nativeDriverNames } from "../../../src/network/cnm/controller-options.ts";
import { withOverrides } from "../../../src/network/cnm/dry-run/with-overrides.ts";
import { Controller, type ControllerEvent } from "../../../src/network/cnm/index.ts";
import { RootPaths } from "../../../src/network/cnm/records/root-dir.ts";
import { portHandler } from "../../../src/network/cnm/resources/port-holder.ts";
import { nameHandlers } from "../../../src/network/cnm/resources/resolver.ts";
import { type NameLookup, RestartingResolver } from "../../../src/network/dns/index.ts";
import {
  ephemeralSettings,
  HostPorts,
  LinuxPortSockets,
  ObservedPortSockets,
  RestartingProxies,
} from "../../../src/network/ports/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { FakePortSockets } from "../ports/fake-port-sockets.ts";
import { MemoryPortProxies } from "../ports/memory-port-proxies.ts";
import { seededRandom, TestClock } from "./deterministic.ts";
import { FakeHostFacts, FakeHostKernel } from "./dry-run/fake-host.ts";
import { type HostAdmin, LinuxAdmin, MemoryAdmin } from "./host-admin.ts";
import { ReplanCheck } from "./replan-check.ts";
import { ResourceLedger } from "./resource-ledger.ts";

const resolvConf = "nameserver 192.0.2.53\nnameserver 127.0.0.1\nsearch example.org\noptions timeout:2\n";

export interface WorldOptions {
  readonly seed?: string;
  /** Returns additional drivers for each new controller. */
  readonly drivers?: (hand: HostAdmin, facts: HostFacts) => ControllerDeps["drivers"];
  readonly kernel?: (kernel: Kernel) => Kernel;
  readonly store?: (store: Store) => Store;
  readonly pools?: ControllerDeps["defaultAddressPools"];
  readonly overlay?: ControllerDeps["overlay"];
  readonly fastPathPrograms?: ControllerDeps["fastPathPrograms"];
  readonly selfRepair?: boolean;
  readonly hostGatewayAddresses?: NonNullable<ControllerDeps["hostGatewayAddresses"]>;
  readonly defaultNetworkOptions?: NonNullable<ControllerDeps["defaultNetworkOptions"]>;
}

/** A test host with a controller, either in memory or in a real network namespace. */
export class World {
  readonly events: ControllerEvent[] = [];
  readonly resources = new ResourceLedger();
  readonly clock = new TestClock();
  readonly paths: RootPaths;
  readonly hand: HostAdmin;
  /** Notifies the controller of a DNS lookup from a sandbox. */
  notifyLookup = async (_: NameLookup) => {};
  readonly #options: WorldOptions;
  readonly #base: WorldBase;
  readonly #random;
  #controller: Controller | undefined;
  #deps: WorldDeps | undefined;

  constructor(base: WorldBase, options: WorldOptions) {
    this.#base = base;
    this.#options = options;
    this.#random = seededRandom(options.seed ?? "weft");
    this.paths = new RootPaths(base.root);
    this.hand = base.hand;
  }

  get hostNetnsPath(): string {
    return this.#base.hostNetnsPath;
  }

  get controller(): Controller {
    if (this.#controller === undefined) throw new Error("no controller is open");
    return this.#controller;
  }

  /** The underlying kernel, store and other dependencies, bypassing wrappers such as fault injectors. */
  get bare(): WorldDeps {
    if (this.#deps === undefined) throw new Error("no controller was opened");
    return this.#deps;
  }

  /** The in-memory kernel. Throws if the test is running on the real kernel. */
  get fakeKernel(): FakeHostKernel {
    if (this.bare.kernel instanceof FakeHostKernel) return this.bare.kernel;
    throw new Error("this world is not in memory");
  }

  async open(): Promise<Controller> {
    const deps = await this.#base.open();
    this.#deps = deps;
    const { kernel = (one) => one, store = (one) => one, drivers, pools } = this.#options;
    const replans = new ReplanCheck();
    this.#controller = await Controller.assemble(
      {
        root: this.#base.root,
        hostNetnsPath: this.#base.hostNetnsPath,
        // A crashed controller's timers still run in this process, but its deferred writes must be lost.
        store: store(
          withOverrides(deps.store, {
            transact: (...args) =>
              this.#deps === deps ? deps.store.transact(...args) : new Promise(() => {}),
          }),
        ),
        kernel: kernel(deps.kernel),
        facts: deps.facts,
        handlers: this.resources.handlers(deps.handlers),
        hostPorts: deps.hostPorts,
        ...(this.#base.observePorts === undefined ? {} : { observePorts: this.#base.observePorts }),
        drivers: [...nativeDriverNames, ...(drivers?.(this.hand, deps.facts) ?? [])],
        overlay: this.#options.overlay,
        fastPathPrograms: this.#options.fastPathPrograms,
        ipamDrivers: [],
        defaultAddressPools: pools ?? [],
        hostGatewayAddresses: this.#options.hostGatewayAddresses ?? [],
        defaultNetworkOptions: this.#options.defaultNetworkOptions ?? {},
        hostId: "test-host",
        keepBridgeNetfilter: true,
        selfRepair: this.#options.selfRepair ?? false,
        clock: this.clock,
        random: this.#random,
        onClose: [() => deps.close()],
        onPurge: [],
        onIdle: replans.check,
        watchLookups: (listener) => {
          this.notifyLookup = listener;
        },
      },
      (event) => {
        replans.onEvent(event);
        this.events.push(event);
      },
    );
    return this.#controller;
  }

  /** Closes the controller and opens a new one. */
  async restart(): Promise<Controller> {
    await this.controller.close();
    return this.open();
  }

  /** Simulates a crash: abandons the controller, runs `whileDown`, then opens a new controller. */
  async kill(whileDown: () => void = () => {}): Promise<Controller> {
    this.#controller = undefined;
    this.resources.forget();
    await this.bare.die();
    whileDown();
    return this.open();
  }

  /** Waits for background work and deferred writes. */
  async settle(): Promise<void> {
    await this.controller.idle();
    this.clock.wakeAll();
    await new Promise<void>((resolve) => setImmediate(resolve));
    await this.bare.store.transact(() => {});
  }

  /** Closes everything, even if a cleanup step fails. */
  async end(): Promise<void> {
    await runAll("end of the world", [
      () => this.#controller?.close(),
      () => this.#deps?.die(),
      () => this.#base.end(),
    ]);
  }
}

/** The dependencies of one controller instance. */
export interface WorldDeps {
  readonly kernel: Kernel;
  readonly store: Store;
  readonly facts: HostFacts;
  readonly handlers: ControllerDeps["handlers"];
  readonly hostPorts: HostPorts;
  /** Closes the dependencies when the controller closes. */
  close(): Promise<void>;
  /** Closes only the resources that would be lost in a process crash. */
  die(): Promise<void>;
}

/** The parts of a test host that survive a controller restart. */
export interface WorldBase {
  readonly root: string;
  readonly hostNetnsPath: string;
  readonly hand: HostAdmin;
  readonly observePorts?: NonNullable<ControllerDeps["observePorts"]>;
  open(): Promise<WorldDeps>;
  end(): Promise<void>;
}

/** Runs `body` against an in-memory host. */
export async function withFakeHost(
  body: (world: World) => Promise<void>,
  options: WorldOptions = {},
): Promise<void> {
  const kernel = new FakeHostKernel();
  await inWorld(fakeHostBase(kernel, new FakeHostFacts(kernel, resolvConf)), body, options);
}

/** Creates an in-memory host whose kernel and store survive controller restarts. */
export function fakeHostBase(kernel: FakeHostKernel, facts: FakeHostFacts): WorldBase {
  let store = new MemoryStore();
  const sockets = new FakePortSockets();
  return {
    root: "/weft-twin",
    hostNetnsPath: "/proc/self/ns/net",
    hand: new MemoryAdmin(kernel, facts, sockets),
    async open() {
      const hostPorts = new HostPorts({
        sockets,
        settings: () => ephemeralSettings((key) => facts.sysctl(key)),
      });
      return {
        kernel,
        store,
        facts,
        handlers: [portHandler(hostPorts, new MemoryPortProxies())],
        hostPorts,
        // The data must survive a close, as it would on disk.
        close: async () => {
          hostPorts.close();
          store = await copyOf(store);
        },
        die: async () => hostPorts.close(),
      };
    },
    async end() {},
  };
}

async function copyOf(store: MemoryStore): Promise<MemoryStore> {
  const entries = [...store.range("")];
  await store.close();
  const copy = new MemoryStore();
  await copy.transact((transaction) => {
    for (const { key, value } of entries) transaction.put(key, value);
  });
  return copy;
}

/** Runs `body` against a host in a fresh network namespace on the real kernel. */
export async function withLinux(
  body: (world: World) => Promise<void>,
  options: WorldOptions = {},
): Promise<void> {
  await withNetns(1, async ([host]) => {
    const root = mkdtempSync(join(realpathSync(tmpdir()), "weft-world-"));
    const paths = new RootPaths(root);
    const resolvConfPath = join(root, "host-resolv.conf");
    writeFileSync(resolvConfPath, resolvConf);
    // A new namespace inherits the machine's forwarding setting.
    host.run(() => writeFileSync("/proc/sys/net/ipv4/ip_forward", "0"));
    host.exec("ip", "link", "set", "lo", "up");
    let store: LmdbStore | undefined;
    const base: WorldBase = {
      root,
      hostNetnsPath: host.path,
      hand: new LinuxAdmin(host),
      observePorts: (own) => new ObservedPortSockets(host.path, own),
      async open() {
        store ??= await LmdbStore.open({ path: paths.store, schema: hostSchema });
        return openLinux(host.path, resolvConfPath, paths, store, () => {
          store = undefined;
        });
      },
      async end() {
        await store?.close();
        unmountPrivateDir(paths.run);
        rmSync(root, { recursive: true, force: true });
      },
    };
    await inWorld(base, body, options);
  });
}

async function openLinux(
  netnsPath: string,
  resolvConfPath: string,
  paths: RootPaths,
  store: LmdbStore,
  closed: () => void,
): Promise<WorldDeps> {
  mountPrivateDir(paths.run);
  for (const dir of [paths.netnsDir, paths.fileDir]) mkdirSync(dir, { recursive: true });
  const kernel = new LinuxKernel(netnsPath);
  const facts = new LinuxFacts(netnsPath, resolvConfPath);
  facts.missingFeature("conntrack"); // loads the module, as openDeps() does
  const dns = new RestartingResolver();
  const pathOf = (netns: NetnsRef) => (netns === hostNetns ? netnsPath : netns);
  const proxies = new RestartingProxies(netnsPath);
  const hostPorts = new HostPorts({
    sockets: new LinuxPortSockets(netnsPath),
    settings: () => ephemeralSettings((key) => facts.sysctl(key)),
  });
  const die = async () => {
    kernel.close();
    if (!ended) facts.close();
    ended = true;
    await proxies.close();
    hostPorts.close();
    await dns.close();
  };
  let ended = false;
  return {
    kernel,
    store,
    facts,
    handlers: [
      ...nameHandlers(dns, ({ netns, address, port }) => openUdpAndTcp(pathOf(netns), address, port), pathOf),
      portHandler(hostPorts, proxies),
    ],
    hostPorts,
    async close() {
      await die();
      await store.close();
      closed();
    },
    die,
  };
}

async function inWorld(base: WorldBase, body: (world: World) => Promise<void>, options: WorldOptions) {
  const world = new World(base, options);
  try {
    await world.open();
    await body(world);
  } catch (error) {
    await world.end().catch(() => {}); // keep the original error
    throw error;
  }
  await world.end();
}

/** Defines two tests with the same body: in memory and on Linux. */
export function onBoth(name: string, body: (world: World) => Promise<void>, options?: WorldOptions): void {
  test(`${name} (in memory)`, () => withFakeHost(body, options));
  test(`${name} (Linux)`, () => withLinux(body, options));
}
