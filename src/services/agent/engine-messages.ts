// Container requests and responses in the Docker Engine API (docs.docker.com/reference/api/engine), which
// Podman also implements.

import type { LogPiece, Mount, TaskContainer } from "../../api/index.ts";
import { engineImageName, shippedIdOf } from "../../containers/images/index.ts";
import { containerOomScore, supportedLimits } from "../../containers/runtime/index.ts";
import { compact, imageLabel, type OutputChunk } from "../../core/index.ts";
import { withRetryOption } from "../../network/dns/index.ts";
import type { FilledTask } from "../model/placeholders.ts";

/** Builds the POST /containers/create body. Docker 24 and earlier accept only one network here. */
export function containerConfig({ container, ports }: FilledTask, hasUnlimitedLogs = false) {
  const {
    Command,
    Networks,
    NetworkMode,
    LogConfig,
    StopSignal,
    Labels,
    Hostname,
    Domainname,
    StopTimeout,
    Dns,
    DnsSearch,
    DnsOptions,
    ExtraHosts,
    Sysctls,
    ExposedPorts: __, // only the task runner uses these two
    IsStopTimeoutSet: ___,
    ...otherOptions
  } = container;
  const {
    Image,
    Entrypoint,
    Args,
    Env,
    WorkingDir,
    User,
    GroupAdd,
    Tty,
    OpenStdin,
    Mounts,
    Devices = [],
    Rootfs: _,
    ReadonlyRootfs,
    CapAdd,
    CapDrop,
    Privileged,
    SecurityOpt,
    Init,
    Memory,
    NanoCpus,
    PidsLimit,
    MemorySwap,
    CpuShares,
    CpuQuota,
    CpuPeriod,
    CpusetCpus,
    OomScoreAdj = containerOomScore(),
    Ulimits,
    ...otherSettings
  } = Command;
  // A new field fails to compile here, so that it is neither dropped nor sent to the engine by accident.
  ({ ...otherOptions, ...otherSettings }) satisfies Record<string, never>;
  const PortBindings: Record<string, { HostIp: string | undefined; HostPort: string }[]> = {};
  for (const { HostAddress, Published, Target, Protocol } of ports) {
    const key = `${Target}/${Protocol}`;
    PortBindings[key] = [...(PortBindings[key] ?? []), { HostIp: HostAddress, HostPort: String(Published) }];
  }
  const isAnonymous = ({ Type, Source }: Mount) => Type === "volume" && Source === "";
  return {
    Image: Image && engineImageName(Image),
    Labels: { ...Labels, ...(shippedIdOf(Image) && { [imageLabel]: Image }) },
    Hostname,
    Domainname,
    StopSignal,
    StopTimeout,
    Env,
    WorkingDir,
    User,
    Tty,
    OpenStdin,
    Entrypoint: Entrypoint?.length === 0 ? [""] : Entrypoint, // [] would use the image's entrypoint
    ...(Args.length > 0 && { Cmd: Args }),
    Healthcheck: { Test: ["NONE"] }, // weft runs the check itself
    ExposedPorts: Object.fromEntries(Object.keys(PortBindings).map((key) => [key, {}])),
    Volumes: Object.fromEntries(Mounts.filter(isAnonymous).map(({ Target }) => [Target, {}])),
    HostConfig: {
      ...{ Dns, DnsSearch, ExtraHosts, Sysctls },
      DnsOptions: Networks.length > 0 ? withRetryOption(DnsOptions) : DnsOptions,
      ...{ ReadonlyRootfs, CapAdd, CapDrop, Privileged, SecurityOpt, Init },
      ...(GroupAdd && { GroupAdd }),
      ...supportedLimits({ Memory, NanoCpus, PidsLimit }).limits,
      ...compact({ MemorySwap, CpuShares, CpuQuota, CpuPeriod, CpusetCpus }),
      OomScoreAdj,
      Ulimits,
      NetworkMode: Networks[0]?.Network ?? NetworkMode,
      PortBindings,
      ...mountsOf(Mounts.filter((mount) => !isAnonymous(mount))),
      Devices: Devices.map(({ Source, Target, Permissions }) => ({
        PathOnHost: Source,
        PathInContainer: Target,
        CgroupPermissions: Permissions,
      })),
      ...((hasUnlimitedLogs || Object.keys(LogConfig).length > 0) && { LogConfig: logConfigOf(LogConfig) }),
    },
  };
}

/** Splits mounts by API field. Unlike `Mounts`, `Binds` creates missing sources and accepts z and Z, but no subpath. */
function mountsOf(mounts: readonly Mount[]) {
  const isStrict = ({ Type, CreateSource, Options, Subpath }: Mount) =>
    Subpath !== undefined ||
    (Type === "bind" && !CreateSource && !Options.some((option) => option.toLowerCase() === "z"));
  return {
    Binds: mounts
      .filter((mount) => mount.Type !== "tmpfs" && !isStrict(mount))
      .map(
        ({ Source, Target, ReadOnly, Options }) =>
          `${Source}:${Target}:${[ReadOnly ? "ro" : "rw", ...Options].join()}`,
      ),
    Mounts: mounts.filter(isStrict).map(({ Type, Source, Target, ReadOnly, Options, Subpath }) => ({
      ...{ Type, Source, Target, ReadOnly },
      ...(Type === "volume" && { VolumeOptions: { Subpath, NoCopy: Options.includes("nocopy") } }),
      ...(Type === "bind" && Options.length > 0 && { BindOptions: { Propagation: Options.at(-1) } }),
    })),
    Tmpfs: Object.fromEntries(
      mounts
        .filter(({ Type }) => Type === "tmpfs")
        .map(({ Target, Options, ReadOnly }) => [Target, [...Options, ...(ReadOnly ? ["ro"] : [])].join()]),
    ),
  };
}

/** Applies weft's default rotation limits, which only the file-based log drivers accept. */
function logConfigOf({ Driver = "json-file", Options, MaxSize, MaxFile }: TaskContainer["LogConfig"]) {
  const [size, files] = ["json-file", "local"].includes(Driver)
    ? [MaxSize ?? 10 * 1024 * 1024, MaxFile ?? 3]
    : [MaxSize, MaxFile];
  return {
    Type: Driver,
    Config: { ...Options, "max-size": size?.toString(), "max-file": files?.toString() },
  };
}

/** Size of a multiplexed frame header: the stream number, three zero bytes, and a 4-byte length. */
const headerBytes = 8;

/** Parses a timestamped GET /containers/ID/logs response: plain text with a TTY, otherwise one piece per frame. */
export async function* logPieces(
  chunks: AsyncIterable<Buffer>,
  isTerminal: boolean,
): AsyncIterable<readonly LogPiece[]> {
  for await (const batch of isTerminal ? terminalPieces(chunks) : outputChunks(chunks, false))
    yield batch.map(({ stream, text }) => {
      const space = text.indexOf(0x20);
      return {
        time: Buffer.from(text.subarray(0, space)).toString(),
        stream,
        text: text.subarray(space + 1),
      };
    });
}

/** Without frames, a piece ends with a newline, or where Docker repeats the timestamp within a long line. */
async function* terminalPieces(chunks: AsyncIterable<Buffer>): AsyncIterable<readonly OutputChunk[]> {
  let rest = Buffer.alloc(0);
  const endOfNext = () => {
    const endOfLine = rest.indexOf("\n") + 1;
    const timestamp = rest.subarray(0, rest.indexOf(" ") + 1);
    const repeat = timestamp.length > 0 ? rest.subarray(0, endOfLine || undefined).indexOf(timestamp, 1) : -1;
    return repeat > 0 ? repeat : endOfLine;
  };
  for await (const chunk of chunks) {
    rest = Buffer.concat([rest, chunk]);
    const batch: OutputChunk[] = [];
    for (let end = endOfNext(); end > 0; end = endOfNext()) {
      batch.push({ stream: "stdout", text: rest.subarray(0, end) });
      rest = rest.subarray(end);
    }
    yield batch;
  }
  if (rest.length > 0) yield [{ stream: "stdout", text: rest }];
}

/** Reads the output of an exec process in batches, demultiplexing stdout and stderr if there is no TTY. */
export async function* outputChunks(
  chunks: AsyncIterable<Buffer>,
  isTerminal: boolean,
): AsyncIterable<readonly OutputChunk[]> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    const batch: OutputChunk[] = [];
    if (isTerminal) batch.push({ stream: "stdout", text: chunk });
    else rest = Buffer.concat([rest, chunk]);
    while (rest.length >= headerBytes && rest.length >= headerBytes + rest.readUInt32BE(4)) {
      const end = headerBytes + rest.readUInt32BE(4);
      batch.push({ stream: rest[0] === 1 ? "stdout" : "stderr", text: rest.subarray(headerBytes, end) });
      rest = rest.subarray(end);
    }
    yield batch;
  }
}
