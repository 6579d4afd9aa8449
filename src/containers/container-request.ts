import { existsSync, realpathSync } from "node:fs";
import { isAbsolute, resolve } from "node:path";
import type { CommandConfig, EndpointConfig, Mount } from "../api/index.ts";
import { compact, parseByteSize, taskLabel, WeftError } from "../core/index.ts";
import type { Network } from "../network/cnm/index.ts";
import { isUnspecified, type PortSpec, parsePortSpecs } from "../network/ports/index.ts";
import { type ContainerConfig, type ContainerRecord, stopSignalOf } from "./container-record.ts";
import {
  type ContainerInit,
  checkContainer,
  entersUserNamespace,
  ineffectiveCapabilities,
  type MountInit,
  needsUserNamespace,
  type Privileges,
  parseSignal,
  type SandboxNamespaces,
  supportedLimits,
} from "./runtime/index.ts";
import { checkVolume } from "./volumes/index.ts";

const defaultLogBytes = 10 * 1024 * 1024;
const defaultLogFiles = 3;

/** Daemon config options that provide defaults for container requests. */
export interface ContainerDefaults {
  readonly dns: readonly string[];
  readonly "dns-search": readonly string[];
  readonly "dns-opts": readonly string[];
  readonly "log-opts": { readonly "max-size"?: string | undefined; readonly "max-file"?: string | undefined };
}

/** Fills in a request's unset fields from the daemon config. */
export function withDefaults(request: ContainerConfig, config: ContainerDefaults): ContainerConfig {
  const or = (own: readonly string[], fallback: readonly string[]) =>
    own.length > 0 ? [...own] : [...fallback];
  const options = config["log-opts"];
  return {
    ...request,
    Dns: or(request.Dns, config.dns),
    DnsSearch: or(request.DnsSearch, config["dns-search"]),
    DnsOptions: or(request.DnsOptions, config["dns-opts"]),
    LogConfig: {
      ...request.LogConfig,
      MaxSize: request.LogConfig.MaxSize ?? parseByteSize(options["max-size"] ?? "") ?? defaultLogBytes,
      MaxFile: request.LogConfig.MaxFile ?? numberOf(options["max-file"]) ?? defaultLogFiles,
    },
  };
}

function numberOf(text: string | undefined): number | undefined {
  return text === undefined ? undefined : Number(text);
}

/** A container's network stack: its own, the host's, loopback only, or another container's. */
export type NetworkMode =
  { readonly mode: "own" | "host" | "none" } | { readonly mode: "shared"; readonly container: string };

/** Parses `host`, `none`, `container:NAME` or an empty string. Throws INVALID_OPTION. */
export function parseNetworkMode(text: string): NetworkMode {
  if (text === "") return { mode: "own" };
  if (text === "host" || text === "none") return { mode: text };
  const [, container] = /^container:(.+)$/.exec(text) ?? [];
  if (container !== undefined) return { mode: "shared", container };
  throw new WeftError(
    "INVALID_OPTION",
    `invalid network mode ${JSON.stringify(text)}: must be host, none or container:CONTAINER`,
  );
}

/** Used when a container specifies no network. */
const defaultNetwork = "bridge";

/** Returns the networks of a new container. Throws INVALID_OPTION for an invalid network mode. */
export function initialNetworks({ NetworkMode, Networks }: ContainerConfig): readonly EndpointConfig[] {
  const { mode } = parseNetworkMode(NetworkMode);
  if (mode === "host" || mode === "none") return [{ Network: mode }];
  if (mode === "shared") return [];
  return Networks.length > 0 ? Networks : [{ Network: defaultNetwork }];
}

/**
 * Runs all request validation that doesn't depend on the host. Throws INVALID_COMMAND, INVALID_CAPABILITY,
 * INVALID_OPTION or INVALID_SIGNAL.
 */
export function checkRequest(record: Pick<ContainerRecord, "config" | "id">): void {
  checkCombination(record.config);
  const { Command } = record.config;
  parseSignal(stopSignalOf(record));
  if (Command === undefined) return;
  checkMounts(Command);
  checkLimits(Command);
  for (const [what, path] of [
    ["working directory", Command.WorkingDir],
    ["rootfs", Command.Rootfs],
  ] as const) {
    if (path !== "" && !isAbsolute(path)) {
      throw new WeftError(
        "INVALID_COMMAND",
        `the ${what} ${JSON.stringify(path)} is invalid, it needs to be an absolute path`,
      );
    }
  }
  const unknown = Command.SecurityOpt.find(
    (text) => !/^(no-new-privileges([:=](true|false))?$|seccomp=|apparmor=.)/.test(text),
  );
  if (unknown !== undefined) {
    throw new WeftError(
      "INVALID_OPTION",
      `invalid --security-opt ${JSON.stringify(unknown)}: must be no-new-privileges, seccomp=FILE|unconfined or apparmor=PROFILE|unconfined`,
    );
  }
  checkContainer((sandbox) => containerInit(record, Command, sandbox, { attached: false }));
}

/** Bind mount propagation modes (mount_namespaces(7)). */
const propagations = ["private", "rprivate", "slave", "rslave", "shared", "rshared"];
/** SELinux relabeling options. The built-in runtime doesn't label containers, so it ignores them. */
const relabeling = ["z", "Z"];

/** Validates mounts and devices. Throws INVALID_OPTION or INVALID_NAME. */
function checkMounts({ Mounts, Devices = [] }: CommandConfig): void {
  const fail = (why: string) => {
    throw new WeftError("INVALID_OPTION", why);
  };
  const targets = Mounts.map(({ Target }) => resolve("/", Target));
  const duplicate = targets.find((target, at) => targets.indexOf(target) !== at);
  if (duplicate !== undefined) fail(`duplicate mount point: ${duplicate}`); // as in Docker
  for (const { Type, Source, Target, Options, Volume, Subpath } of Mounts) {
    if (Type === "volume" && Source !== "") checkVolume({ Name: Source, Options: Volume?.Options ?? {} });
    else if ((Volume ?? Subpath) !== undefined)
      fail(`invalid mount at ${Target}: volume options require a named volume`);
    if (Subpath !== undefined && /^\/|(^|\/)\.\.(\/|$)|[,\0]/.test(Subpath))
      fail(`invalid subpath ${JSON.stringify(Subpath)}: must be a relative path without .. or commas`);
    // Docker and Podman take a subpath only in the form of mount that has no such option.
    if (Subpath !== undefined && Options.some((option) => relabeling.includes(option)))
      fail(`invalid mount at ${Target}: a subpath cannot be combined with z or Z`);
    const known = [...relabeling, ...(Type === "bind" ? propagations : ["nocopy"])];
    const unknown = Type === "tmpfs" ? undefined : Options.find((option) => !known.includes(option));
    if (unknown !== undefined)
      fail(
        `invalid option ${JSON.stringify(unknown)} for the mount at ${Target}: must be one of ro, ${known.join(", ")}`,
      );
  }
  const relative = Devices.flatMap(({ Source, Target }) => [Source, Target]).find(
    (path) => !isAbsolute(path),
  );
  if (relative !== undefined) fail(`invalid device ${JSON.stringify(relative)}: must be an absolute path`);
}

/** Throws INVALID_OPTION for resource limits that contradict each other. */
function checkLimits({ Memory, MemorySwap = -1, NanoCpus, CpuQuota, CpuPeriod }: CommandConfig): void {
  if (MemorySwap !== -1 && (Memory === 0 || MemorySwap < Memory))
    throw new WeftError(
      "INVALID_OPTION",
      "the swap limit (memswap_limit) includes memory, so it needs a memory limit that is no larger",
    );
  if (NanoCpus > 0 && (CpuQuota ?? CpuPeriod) !== undefined)
    throw new WeftError(
      "INVALID_OPTION",
      "conflicting options: set either cpus, or cpu_quota and cpu_period",
    );
}

/** Throws INVALID_OPTION for conflicting options. */
function checkCombination(config: ContainerConfig): void {
  const { NetworkMode, Networks, Netns, Command, AutoRemove, RestartPolicy } = config;
  const message = [
    Command?.Image !== undefined && Command.Rootfs !== "" && "cannot specify both an image and a rootfs",
    NetworkMode !== "" &&
      Networks.length > 0 &&
      `network mode ${NetworkMode} cannot be combined with other networks`,
    NetworkMode !== "" &&
      Netns !== "" &&
      "cannot specify both a network mode and an existing network namespace",
    NetworkMode === "host" &&
      parsePortSpecs(config.Ports).some(isRemapped) &&
      "conflicting options: on the host network, the container listens on its own ports at every address. Remove --publish, or use another network",
    parseNetworkMode(NetworkMode).mode === "shared" && sharedNamespaceConflict(config),
    AutoRemove &&
      Command === undefined &&
      "auto-remove requires a command, because a bare sandbox never exits",
    AutoRemove && RestartPolicy.Name !== "no" && "cannot specify both auto-remove and a restart policy",
    RestartPolicy.MaximumRetryCount > 0 &&
      RestartPolicy.Name !== "on-failure" &&
      `maximum retry count cannot be used with restart policy '${RestartPolicy.Name}'`,
  ].find((one) => one !== false && one !== undefined);
  if (typeof message === "string") throw new WeftError("INVALID_OPTION", message);
}

/** Whether a port differs from what a container on the host's network would have anyway. */
function isRemapped({ hostAddress, hostPorts, port }: PortSpec): boolean {
  return (hostAddress !== undefined && !isUnspecified(hostAddress)) || (hostPorts?.first ?? port) !== port;
}

/** Returns Docker's error message if any network settings conflict with `container:` network mode. */
function sharedNamespaceConflict({
  Hostname,
  Dns,
  DnsSearch,
  DnsOptions,
  ExtraHosts,
  Ports,
  PublishAllPorts,
  ExposedPorts,
  Sysctls,
}: ContainerConfig): string | undefined {
  if (Hostname !== "") return "conflicting options: hostname and the network mode";
  if (Dns.length + DnsSearch.length + DnsOptions.length > 0)
    return "conflicting options: dns and the network mode";
  if (ExtraHosts.length > 0) return "conflicting options: custom host-to-IP mapping and the network mode";
  if (Ports.length > 0 || PublishAllPorts)
    return "conflicting options: port publishing and the container type network mode";
  if (ExposedPorts.length > 0)
    return "conflicting options: port exposing and the container type network mode";
  const [sysctl] = Object.keys(Sysctls);
  return sysctl === undefined
    ? undefined
    : `sysctl ${JSON.stringify(sysctl)} not allowed in another container's network namespace`;
}

/** Returns the namespaces that a container gets when it isn't sharing another container's. */
export function namespacesOf({ NetworkMode, Netns, Command }: ContainerConfig): SandboxNamespaces {
  const hostNetns = parseNetworkMode(NetworkMode).mode === "host";
  const isNew = !hostNetns && Netns === "";
  return {
    hostNetns,
    userNamespace: isNew && Command !== undefined && needsUserNamespace(privilegesOf(Command)),
  };
}

/**
 * Validates a container's capabilities, and returns a warning if any would have no effect. `owner` is the
 * container whose namespaces it runs in, usually itself. Throws INVALID_CAPABILITY.
 */
export function checkCapabilities({ Command }: ContainerConfig, owner: ContainerConfig): string[] {
  if (Command === undefined) return [];
  const privileges = privilegesOf(Command);
  const ineffective = entersUserNamespace(privileges, namespacesOf(owner))
    ? ineffectiveCapabilities(privileges)
    : [];
  if (ineffective.length === 0) return [];
  return [
    `${ineffective.join(", ")} will have no effect because a container with NET_ADMIN runs in its own user namespace. Use --privileged if it needs more privileges`,
  ];
}

function privilegesOf({ CapAdd, CapDrop, Privileged }: CommandConfig): Privileges {
  return { capabilities: { add: CapAdd, drop: CapDrop }, privileged: Privileged };
}

/** Throws FEATURE_MISSING if this host would ignore a new container's limit. The managers check those of tasks. */
export function checkEnforceable({ Command, Labels }: ContainerConfig, cgroupDir?: string): void {
  if (Command === undefined || taskLabel in Labels) return;
  const [controller] = supportedLimits(Command, cgroupDir).missing;
  if (controller !== undefined)
    throw new WeftError(
      "FEATURE_MISSING",
      `cannot enforce the ${controller} limit, because this host has no ${controller} cgroup controller. Remove the limit, or see weft doctor`,
    );
}

/** Returns warnings about options that may not behave as the user expects. */
export function warningsFor(config: ContainerConfig, networks: readonly Network[]): string[] {
  const etc = config.Command?.Mounts.find(
    ({ Type, Target }) => Type === "bind" && resolve(Target) === "/etc",
  );
  return [
    ...discardedPorts(config, networks),
    // The kernel detaches a mount when its mount point file is replaced.
    ...(etc === undefined
      ? []
      : [
          `if a host process replaces resolv.conf, hosts or hostname in ${etc.Source}, the container loses its own copy of that file until it restarts`,
        ]),
  ];
}

/** Returns a Docker-style warning if none of a new container's networks can publish its ports. */
function discardedPorts(
  { Ports, PublishAllPorts, NetworkMode }: ContainerConfig,
  networks: readonly Network[],
): string[] {
  const wantsPorts = Ports.length > 0 || PublishAllPorts;
  if (!wantsPorts || networks.some(({ publishesPorts }) => publishesPorts)) return [];
  const names = networks.map((network) =>
    network.info().internal
      ? `the internal network ${network.name}`
      : `the ${network.driver} network ${network.name}, where the container is directly reachable at its own address`,
  );
  const cause = NetworkMode === "" ? names.join(" and ") : `${NetworkMode} network mode`;
  return [`Published ports are discarded when using ${cause}`];
}

/**
 * Builds the launcher's config for a container. With `attached` and no TTY, stdin closes when the attached
 * client closes it. Otherwise, stdin stays open after a client detaches.
 */
export function containerInit(
  { id, config }: Pick<ContainerRecord, "id" | "config">,
  command: CommandConfig,
  sandbox: ContainerInit["sandbox"],
  { attached, volumeDirs }: { readonly attached: boolean; readonly volumeDirs?: ReadonlyMap<string, string> },
): ContainerInit {
  const {
    Image: _, // the record has the image ID
    Entrypoint = [],
    Devices = [],
    SecurityOpt,
    Args,
    Env,
    WorkingDir,
    User,
    GroupAdd,
    Rootfs,
    ReadonlyRootfs,
    Mounts,
    Memory,
    NanoCpus,
    PidsLimit,
    MemorySwap,
    CpuShares,
    CpuQuota,
    CpuPeriod,
    CpusetCpus,
    OomScoreAdj,
    Ulimits,
    CapAdd,
    CapDrop,
    Privileged,
    Init,
    Tty,
    OpenStdin,
    ...unused
  } = { ...command, ...supportedLimits(command).limits };
  unused satisfies Record<string, never>; // compile error if a new request field is unhandled
  const { MaxSize = 0, MaxFile = 1 } = config.LogConfig;
  const securityOption = (prefix: string) =>
    SecurityOpt.findLast((text) => text.startsWith(prefix))?.slice(prefix.length);
  return {
    id,
    sandbox,
    command: [...Entrypoint, ...Args],
    environment: environmentOf(Env),
    cwd: WorkingDir === "" ? "/" : WorkingDir,
    user: User,
    ...compact({ groups: GroupAdd }),
    ...(!isCopyOfHost(Rootfs) && { rootfs: Rootfs }),
    readOnly: ReadonlyRootfs,
    mounts: Mounts.map((mount) => mountInit(mount, volumeDirs?.get(mount.Source))),
    devices: Devices.map(({ Source, Target, Permissions }) => ({
      source: Source,
      target: Target,
      access: Permissions,
    })),
    limits: {
      ...(Memory > 0 && { memoryBytes: Memory }),
      ...(NanoCpus > 0 && { cpus: NanoCpus / 1e9 }),
      ...(PidsLimit > 0 && { processes: PidsLimit }),
      ...compact({ memoryAndSwapBytes: MemorySwap, cpuShares: CpuShares, cpuset: CpusetCpus }),
      ...compact({ cpuQuotaUs: CpuQuota, cpuPeriodUs: CpuPeriod }),
    },
    ...compact({ oomScoreAdj: OomScoreAdj }),
    ulimits: Ulimits.map(({ Name, Soft, Hard }) => ({ name: Name, soft: Soft, hard: Hard })),
    capabilities: { add: CapAdd, drop: CapDrop },
    privileged: Privileged,
    noNewPrivileges: SecurityOpt.some((text) => /^no-new-privileges([:=]true)?$/.test(text)),
    ...compact({ seccomp: securityOption("seccomp="), appArmor: securityOption("apparmor=") }),
    init: Init,
    terminal: Tty,
    input: !OpenStdin ? "none" : attached && !Tty ? "attached" : "kept",
    logBytes: MaxSize,
    logFiles: MaxFile,
  };
}

/** Whether the container runs on a copy of the host's root file system, with secrets masked. */
function isCopyOfHost(rootfs: string): boolean {
  return rootfs === "" || (existsSync(rootfs) && realpathSync(rootfs) === "/");
}

function mountInit(mount: Mount, volumeDir: string | undefined): MountInit {
  const { Type, Source, Target: target, ReadOnly: readOnly, CreateSource, Options } = mount;
  switch (Type) {
    case "bind": {
      const propagation = Options.findLast((option) => propagations.includes(option));
      return {
        type: Type,
        source: Source,
        target,
        readOnly,
        createSource: CreateSource,
        ...compact({ propagation }),
      };
    }
    case "volume":
      return {
        type: Type,
        source: volumeDir,
        target,
        readOnly,
        noCopy: Options.includes("nocopy"),
        ...compact({ subpath: mount.Subpath }),
      };
    case "tmpfs":
      return { type: Type, target, options: [...Options, ...(readOnly ? ["ro"] : [])] };
  }
}

/** Parses `NAME=value` entries. For duplicate names, the last one wins. Throws INVALID_OPTION. */
export function environmentOf(entries: readonly string[]): Readonly<Record<string, string>> {
  return Object.fromEntries(
    entries.map((entry) => {
      const [, name, value] = /^([^=]+)=(.*)$/s.exec(entry) ?? [];
      if (name !== undefined && value !== undefined) return [name, value];
      throw new WeftError(
        "INVALID_OPTION",
        `invalid environment variable ${JSON.stringify(entry)}: expected NAME=value`,
      );
    }),
  );
}
