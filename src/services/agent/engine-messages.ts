// The messages about containers in the API of a Docker Engine (docs.docker.com/reference/api/engine). Podman serves the same API.

import { z } from "zod";
import type { Mount, TaskContainer } from "../../api/index.ts";
import type { OutputPiece } from "../../core/index.ts";
import type { FilledTask } from "../placeholders.ts";
import type { OutputLine } from "./executor.ts";

/** Returns the body of POST /containers/create. The container gets only its first network: Docker 24 and older take no more. */
export function containerConfig({ container, ports }: FilledTask) {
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
    ...names
  } = container;
  const {
    Image,
    Entrypoint,
    Args,
    Env,
    WorkingDir,
    User,
    Tty,
    OpenStdin,
    Mounts,
    Devices = [],
    Rootfs: _,
    ...limits
  } = Command;
  const PortBindings: Record<string, { HostIp: string | undefined; HostPort: string }[]> = {};
  for (const { HostAddress, Published, Target, Protocol } of ports) {
    const key = `${Target}/${Protocol}`;
    PortBindings[key] = [...(PortBindings[key] ?? []), { HostIp: HostAddress, HostPort: String(Published) }];
  }
  const isAnonymous = ({ Type, Source }: Mount) => Type === "volume" && Source === "";
  return {
    ...{
      Image,
      Labels,
      Hostname,
      Domainname,
      StopSignal,
      StopTimeout,
      Env,
      WorkingDir,
      User,
      Tty,
      OpenStdin,
    },
    Entrypoint: Entrypoint?.length === 0 ? [""] : Entrypoint, // an empty list would mean the image's
    ...(Args.length > 0 && { Cmd: Args }),
    Healthcheck: { Test: ["NONE"] }, // weft runs the check itself
    ExposedPorts: Object.fromEntries(Object.keys(PortBindings).map((key) => [key, {}])),
    Volumes: Object.fromEntries(Mounts.filter(isAnonymous).map(({ Target }) => [Target, {}])),
    HostConfig: {
      ...names,
      ...limits,
      NetworkMode: Networks[0]?.Network ?? NetworkMode,
      PortBindings,
      ...mountsOf(Mounts.filter((mount) => !isAnonymous(mount))),
      Devices: Devices.map(({ Source, Target, Permissions }) => ({
        PathOnHost: Source,
        PathInContainer: Target,
        CgroupPermissions: Permissions,
      })),
      ...(Object.keys(LogConfig).length > 0 && { LogConfig: logConfigOf(LogConfig) }),
    },
  };
}

/** The engine creates a missing source of `Binds`, but not of `Mounts`. And only `Binds` take the options z and Z. */
function mountsOf(mounts: readonly Mount[]) {
  const isStrict = ({ Type, CreateSource, Options }: Mount) =>
    Type === "bind" && !CreateSource && !Options.some((option) => option.toLowerCase() === "z");
  return {
    Binds: mounts
      .filter((mount) => mount.Type !== "tmpfs" && !isStrict(mount))
      .map(
        ({ Source, Target, ReadOnly, Options }) =>
          `${Source}:${Target}:${[ReadOnly ? "ro" : "rw", ...Options].join()}`,
      ),
    Mounts: mounts.filter(isStrict).map(({ Type, Source, Target, ReadOnly, Options }) => ({
      ...{ Type, Source, Target, ReadOnly },
      ...(Options.length > 0 && { BindOptions: { Propagation: Options.at(-1) } }),
    })),
    Tmpfs: Object.fromEntries(
      mounts
        .filter(({ Type }) => Type === "tmpfs")
        .map(({ Target, Options, ReadOnly }) => [Target, [...Options, ...(ReadOnly ? ["ro"] : [])].join()]),
    ),
  };
}

/** Only the drivers that write files take limits for them. They get weft's defaults. */
function logConfigOf({ Driver = "json-file", Options, MaxSize, MaxFile }: TaskContainer["LogConfig"]) {
  const [size, files] = ["json-file", "local"].includes(Driver)
    ? [MaxSize ?? 10 * 1024 * 1024, MaxFile ?? 3]
    : [MaxSize, MaxFile];
  return {
    Type: Driver,
    Config: { ...Options, "max-size": size?.toString(), "max-file": files?.toString() },
  };
}

/** The answer to GET /containers/ID/json, as far as weft reads it. */
export const InspectedContainer = z.object({
  Id: z.string(),
  Image: z.string(),
  State: z.object({
    Running: z.boolean(),
    Pid: z.number(),
    Status: z.string(),
    ExitCode: z.number(),
    OOMKilled: z.boolean(),
  }),
  Config: z.object({ Tty: z.boolean() }),
});
export type InspectedContainer = z.infer<typeof InspectedContainer>;

/** A frame of output begins with the number of its stream, three zeros, and its length in four bytes. */
const headerBytes = 8;

/** Reads the answer to GET /containers/ID/logs with timestamps. The output of a terminal has lines, and other output has frames. */
export async function* outputLines(
  chunks: AsyncIterable<Buffer>,
  isTerminal: boolean,
): AsyncIterable<OutputLine> {
  let rest = Buffer.alloc(0);
  const endOfNext = () => {
    if (isTerminal) return rest.indexOf("\n") + 1;
    return rest.length < headerBytes ? 0 : headerBytes + rest.readUInt32BE(4);
  };
  for await (const chunk of chunks) {
    rest = Buffer.concat([rest, chunk]);
    for (let end = endOfNext(); end > 0 && end <= rest.length; end = endOfNext()) {
      const [, Time = "", Text = ""] =
        /^(\S*) ?(.*?)\r?\n?$/s.exec(rest.toString("utf8", isTerminal ? 0 : headerBytes, end)) ?? [];
      yield { Time, Stream: !isTerminal && rest[0] === 2 ? "stderr" : "stdout", Text };
      rest = rest.subarray(end);
    }
  }
}

/** Reads the output of a program that the engine has started. Without a terminal, it has frames. */
export async function* outputPieces(
  chunks: AsyncIterable<Buffer>,
  isTerminal: boolean,
): AsyncIterable<OutputPiece> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    if (isTerminal) yield { stream: "stdout", text: chunk };
    else rest = Buffer.concat([rest, chunk]);
    while (rest.length >= headerBytes && rest.length >= headerBytes + rest.readUInt32BE(4)) {
      const end = headerBytes + rest.readUInt32BE(4);
      yield { stream: rest[0] === 1 ? "stdout" : "stderr", text: rest.subarray(headerBytes, end) };
      rest = rest.subarray(end);
    }
  }
}
