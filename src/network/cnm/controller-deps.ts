import { chmodSync, existsSync, mkdirSync, readFileSync, realpathSync, rmdirSync, rmSync } from "node:fs";
import { hostname } from "node:os";
import { isAbsolute } from "node:path";
import { parseAddress, runAll, systemClock, systemRandom, WeftError } from "../../core/index.ts";
import { LmdbStore, type Schema } from "../../core/store/index.ts";
import { LinuxFacts } from "../../linux/facts/index.ts";
import {
  closeOnExecBelow,
  hostNetns,
  isMountPoint,
  LinuxKernel,
  mountPrivateDir,
  type NetnsRef,
  openUdpAndTcp,
  requireRoot,
  unmountPrivateDir,
} from "../../linux/kernel/index.ts";
import { hostSchema } from "../../migrations/index.ts";
import { RestartingResolver } from "../dns/index.ts";
import { openFastPathHost } from "../fast-path/index.ts";
import {
  ephemeralSettings,
  HostPorts,
  LinuxPortSockets,
  ObservedPortSockets,
  RestartingProxies,
} from "../ports/index.ts";
import { type ControllerDeps, type ControllerOptions, nativeDriverNames } from "./controller-options.ts";
import { sandboxOwner } from "./plans/owners.ts";
import { lockController, RootPaths } from "./records/root-dir.ts";
import { engineFileHandler } from "./resources/engine-files.ts";
import { portHandler } from "./resources/port-holder.ts";
import { nameHandlers } from "./resources/resolver.ts";
import { networkRuleSets } from "./rule-sets.ts";

const ownNetns = "/proc/self/ns/net";

/**
 * Opens a controller's real dependencies: root directory, store, kernel, host facts, resolver and ports. On
 * failure, closes whatever was opened. Throws ROOT_REQUIRED, INVALID_OPTION, CONTROLLER_RUNNING or any error
 * from opening the store. `verify` checks the result of a migration.
 */
export async function openDeps(
  options: ControllerOptions,
  verify?: Schema["verify"],
): Promise<ControllerDeps> {
  requireRoot();
  if (!isAbsolute(options.root)) {
    throw new WeftError(
      "INVALID_OPTION",
      `invalid root directory ${JSON.stringify(options.root)}: must be an absolute path`,
    );
  }
  const nameservers = (options.nameservers ?? []).map(parseAddress);
  const hostGatewayAddresses = (options.hostGatewayAddresses ?? []).map(parseAddress);
  const hostNetnsPath = options.hostNetns ?? ownNetns;
  const pathOf = (netns: NetnsRef) => (netns === hostNetns ? hostNetnsPath : netns);
  const paths = new RootPaths(options.root);
  const undo: (() => unknown)[] = [];
  const onFailure: (() => unknown)[] = [];
  const opened = <T extends { close(): unknown }>(part: T): T => {
    undo.unshift(() => part.close());
    return part;
  };
  try {
    opened(lockController(paths, hostNetnsPath));
    const dns = opened(new RestartingResolver()); // its thread is slowest to start, so launch it first without waiting
    const store = opened(await LmdbStore.open({ path: paths.store, schema: { ...hostSchema, verify } }));
    closeOnExecBelow(realpathSync(paths.store));
    if (!isMountPoint(paths.run)) onFailure.push(() => unmountPrivateDir(paths.run));
    prepareRunDir(paths);
    const kernel = opened(new LinuxKernel(hostNetnsPath));
    const facts = opened(new LinuxFacts(hostNetnsPath, options.resolvConf, systemClock, networkRuleSets));
    // Conntrack's sysctls exist only once its module is loaded, which the probe does.
    if (facts.sysctl("net/netfilter/nf_conntrack_max") === undefined) facts.missingFeature("nftables NAT");
    const restartingProxies = new RestartingProxies(hostNetnsPath);
    const hostPorts = opened(
      new HostPorts({
        sockets: new LinuxPortSockets(hostNetnsPath),
        settings: () => ephemeralSettings((key) => facts.sysctl(key)),
        onReserve: () => restartingProxies.prestart(),
      }),
    );
    const proxies = opened(restartingProxies); // closed before hostPorts, because the proxies use its sockets
    const fastPath = options.fastPath ? openFastPathHost(hostNetnsPath) : undefined;
    const fastPathPrograms = fastPath?.state === "loaded" ? opened(fastPath).programs : undefined;
    return {
      root: options.root,
      hostNetnsPath,
      store,
      kernel,
      facts,
      handlers: [
        ...nameHandlers(
          dns,
          ({ netns, address, port }) => openUdpAndTcp(pathOf(netns), address, port),
          pathOf,
        ),
        portHandler(hostPorts, proxies),
        engineFileHandler,
      ],
      hostPorts,
      observePorts: (own) => new ObservedPortSockets(hostNetnsPath, own),
      drivers: chosenDrivers(options),
      ipamDrivers: options.extraIpamDrivers ?? [],
      defaultAddressPools: options.defaultAddressPools ?? [],
      defaultNetworkOptions: options.defaultNetworkOptions ?? {},
      hostGatewayAddresses,
      nameservers,
      hostId: hostId(),
      selfRepair: options.selfRepair ?? true,
      keepBridgeNetfilter: options.keepBridgeNetfilter ?? false,
      fastPath,
      fastPathPrograms,
      engineDirs: options.engineDirs,
      clock: systemClock,
      random: systemRandom,
      onClose: undo,
      onPurge: [() => unmountPrivateDir(paths.run), () => removeRoot(paths)],
      threads: { dns: () => dns.stats(), proxies: () => proxies.stats() },
      recentLookups: (wanted) => dns.lookups(wanted),
      setLoadingNames: (networks) => dns.setLoading(networks),
      watchLookups: (listener) => {
        dns.onLookup = listener;
      },
      subscribe: (listener) => {
        dns.events.subscribe((event) => {
          const { error } = event;
          if (event.kind === "crashed") listener({ event: "resolver-crashed", error });
          else listener({ event: "restore-failed", what: sandboxOwner(event.sandbox), error });
        });
        proxies.failures.subscribe((error) => listener({ event: "proxies-crashed", error }));
      },
    };
  } catch (error) {
    await runAll("close", [...undo, ...onFailure]).catch(() => {}); // keep the original error
    throw error;
  }
}

function prepareRunDir(paths: RootPaths): void {
  mountPrivateDir(paths.run);
  mkdirSync(paths.netnsDir, { recursive: true, mode: 0o700 });
  // A container can turn its /etc/hostname into a setuid binary, so other users must not have access to these
  // files (CVE-2021-41091).
  mkdirSync(paths.fileDir, { recursive: true });
  chmodSync(paths.fileDir, 0o700);
}

function chosenDrivers({ drivers, extraDrivers = [] }: ControllerOptions): ControllerDeps["drivers"] {
  const names = nativeDriverNames.filter((name) => drivers === undefined || drivers[name] !== undefined);
  return [...names, ...extraDrivers];
}

/** Returns the host identifier that seeds unique local addresses (RFC 4193). */
function hostId(): string {
  const file = "/etc/machine-id";
  const id = existsSync(file) ? readFileSync(file, "utf8").trim() : "";
  return id === "" ? hostname() : id;
}

/** Deletes the store, generated files and lock file, then the root directory if it is empty. */
function removeRoot(paths: RootPaths): void {
  for (const dir of [paths.store, paths.fileDir]) rmSync(dir, { recursive: true, force: true });
  rmSync(paths.lock, { force: true });
  try {
    rmdirSync(paths.root);
  } catch {
    // The directory contains unrelated files.
  }
}
