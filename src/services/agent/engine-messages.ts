// The messages about containers in the API of a Docker Engine (docs.docker.com/reference/api/engine). Podman serves the same API.

import { z } from "zod";
import { HealthCheck, type TaskImage } from "../../api/index.ts";
import type { TaskRecord } from "../records.ts";
import type { OutputLine } from "./executor.ts";

/** Returns the body of POST /containers/create. The container gets only its first network: Docker 24 and older take no more. */
export function containerConfig({ sandbox, ports }: TaskRecord, image: TaskImage) {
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
  } = sandbox;
  const { Args, Env, WorkingDir, User, Tty, OpenStdin, Mounts, Rootfs: _, ...limits } = Command;
  const PortBindings: Record<string, { HostPort: string }[]> = {};
  for (const { Published, Target, Protocol } of ports) {
    const key = `${Target}/${Protocol}`;
    PortBindings[key] = [...(PortBindings[key] ?? []), { HostPort: String(Published) }];
  }
  const binds = Mounts.filter(({ Type }) => Type === "bind");
  const { MaxSize = 10 * 1024 * 1024, MaxFile = 3 } = LogConfig;
  return {
    Image: image.Name,
    Entrypoint: image.Entrypoint,
    ...(Args.length > 0 && { Cmd: Args }),
    ...(StopSignal !== "SIGTERM" && { StopSignal }), // the image may name another default
    ...{ Labels, Hostname, Domainname, StopTimeout, Env, WorkingDir, User, Tty, OpenStdin },
    Healthcheck: { Test: ["NONE"] }, // weft runs the check itself
    ExposedPorts: Object.fromEntries(Object.keys(PortBindings).map((key) => [key, {}])),
    Volumes: Object.fromEntries(
      image.Volumes.filter(({ Source }) => Source === "").map(({ Target }) => [Target, {}]),
    ),
    HostConfig: {
      ...names,
      ...limits,
      NetworkMode: Networks[0]?.Network ?? NetworkMode,
      PortBindings,
      // The engine creates a missing source of `Binds`, but not of `Mounts`.
      Binds: [
        ...binds.filter(({ CreateSource }) => CreateSource),
        ...image.Volumes.filter(({ Source }) => Source !== ""),
      ].map(({ Source, Target, ReadOnly }) => `${Source}:${Target}:${ReadOnly ? "ro" : "rw"}`),
      Mounts: binds
        .filter(({ CreateSource }) => !CreateSource)
        .map(({ Type, Source, Target, ReadOnly }) => ({ Type, Source, Target, ReadOnly })),
      Tmpfs: Object.fromEntries(
        Mounts.filter(({ Type }) => Type === "tmpfs").map(({ Target, Options, ReadOnly }) => [
          Target,
          [...Options, ...(ReadOnly ? ["ro"] : [])].join(),
        ]),
      ),
      ...(Object.keys(LogConfig).length > 0 && {
        LogConfig: {
          Type: "json-file",
          Config: { "max-size": String(MaxSize), "max-file": String(MaxFile) },
        },
      }),
    },
  };
}

/** The answer to GET /containers/ID/json, as far as weft reads it. */
export const InspectedContainer = z.object({
  Id: z.string(),
  Image: z.string(),
  State: z.object({ Running: z.boolean(), Pid: z.number(), Status: z.string(), ExitCode: z.number() }),
  Config: z.object({ Tty: z.boolean() }),
});
export type InspectedContainer = z.infer<typeof InspectedContainer>;

/** A time in ns, as seconds. 0 means the default. */
const Duration = z
  .number()
  .optional()
  .transform((ns) => (ns ? Math.min(Math.max(ns / 1e9, 0.01), 86_400) : undefined));

/** Reads the health check in an image's configuration. */
export const ImageHealth = z
  .object({
    Healthcheck: z
      .object({
        Test: z.array(z.string()).default([]),
        Interval: Duration,
        Timeout: Duration,
        StartPeriod: Duration,
        Retries: z.number().optional(),
      })
      .nullish(),
  })
  .transform(({ Healthcheck }) => {
    if (!Healthcheck) return undefined;
    const {
      Test: [form, ...words],
      Retries,
      ...times
    } = Healthcheck;
    const Args = form === "CMD-SHELL" ? ["/bin/sh", "-c", ...words] : words;
    return HealthCheck.parse({ Args, Retries: Retries || undefined, ...times });
  });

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
