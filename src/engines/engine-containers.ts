// Containers in the Docker Engine API (docs.docker.com/reference/api/engine), which Podman also serves.
//
// Callers name the fields that they read, and only those are validated. So a user's container with an odd port
// can't break a check of mounts, while a malformed mount is an error and never looks like an empty one.

import { z } from "zod";
import type { EngineApi } from "./engine-api.ts";

/** The engines are written in Go, which sends an empty list or map as null, or omits it. */
function listOf<Item extends z.ZodType>(item: Item) {
  return z
    .array(item)
    .nullish()
    .transform((items) => items ?? []);
}

function mapOf<Value extends z.ZodType>(value: Value) {
  return z
    .record(z.string(), value)
    .nullish()
    .transform((map) => map ?? {});
}

/** Labels or options. */
export const OptionalMap = mapOf(z.string());

/** An entrypoint or command. Podman 4 may send one string instead of a list. */
export const EngineArgs = z
  .union([z.string(), z.array(z.string())])
  .nullish()
  .transform((args) => [args ?? []].flat());

/** Podman omits the `sha256:` prefix in some responses, but needs it to look up a missing image. */
export const ImageId = z.string().transform((id) => (id.startsWith("sha256:") ? id : `sha256:${id}`));

const Name = z.string().transform((name) => name.replace(/^\//, ""));
const Strings = z.array(z.string()).nullish();

const Endpoint = z.object({
  /** Empty if the container has never started. */
  NetworkID: z.string().default(""),
  IPAddress: z.string().optional(),
  GlobalIPv6Address: z.string().optional(),
  /** Lists omit these two. Since Docker 25, the hostname and short ID appear only in `DNSNames`. */
  Aliases: Strings,
  DNSNames: Strings,
  // weft only passes these back to the engine.
  IPAMConfig: z.unknown().optional(),
  Links: z.unknown().optional(),
  DriverOpts: z.unknown().optional(),
  GwPriority: z.unknown().optional(),
});

const Mount = z.object({
  Type: z.string(),
  Name: z.string().optional(),
  Source: z.string(),
  Destination: z.string(),
  RW: z.boolean(),
});

const Port = z.object({
  IP: z.string().optional(),
  PublicPort: z.number().optional(),
  Type: z.enum(["tcp", "udp", "sctp"]),
});

const ListedContainer = z.object({
  Id: z.string(),
  Names: listOf(Name),
  ImageID: ImageId,
  State: z.string(),
  Labels: OptionalMap,
  Mounts: listOf(Mount),
  Ports: listOf(Port),
  /** The size of the writable layer, if it was asked for. */
  SizeRw: z.number().optional(),
  NetworkSettings: z.object({ Networks: mapOf(Endpoint) }).nullish(),
});
/** An item of GET /containers/json. Names have no leading slash. */
export type ListedContainer = z.infer<typeof ListedContainer>;

const InspectedContainer = z.object({
  Name,
  /** The image's ID. `Config.Image` is its name. */
  Image: z.string().default(""),
  State: z.object({
    Status: z.string(),
    Running: z.boolean(),
    Pid: z.int(),
    ExitCode: z.int(),
    OOMKilled: z.boolean(),
    FinishedAt: z.string(),
    Health: z.object({ Status: z.string(), Log: listOf(z.object({ Output: z.string() })) }).nullish(),
  }),
  Config: z.object({
    Image: z.string(),
    Entrypoint: EngineArgs,
    Cmd: EngineArgs,
    Labels: OptionalMap,
    Tty: z.boolean(),
    StopSignal: z.string().optional(),
  }),
  Mounts: listOf(Mount),
  HostConfig: z
    .object({
      Dns: Strings,
      ExtraHosts: Strings,
      Runtime: z.string().optional(),
      LogConfig: z.object({ Type: z.string() }).nullish(),
    })
    .optional(),
  NetworkSettings: z
    .object({
      SandboxKey: z.string().default(""),
      Ports: mapOf(listOf(z.object({ HostIp: z.string(), HostPort: z.string() }))),
      Networks: mapOf(Endpoint),
    })
    .nullish(),
});
/** The response to GET /containers/ID/json. The name has no leading slash. */
export type InspectedContainer = z.infer<typeof InspectedContainer>;

interface ListOptions {
  /** Includes stopped containers. */
  readonly all?: boolean;
  /** See {@link writableLayerBytes}. */
  readonly size?: boolean;
  readonly filters?: Readonly<Record<string, readonly string[]>>;
  /** Overrides the default timeout. */
  readonly signal?: AbortSignal;
}

/** Lists an engine's containers. Throws ENGINE, or ZodError if one of `fields` is malformed. */
export function listContainers<Field extends keyof ListedContainer>(
  api: EngineApi,
  fields: readonly Field[],
  { all, size, filters, signal }: ListOptions = {},
): Promise<readonly Pick<ListedContainer, Field>[]> {
  const query = new URLSearchParams();
  if (all) query.set("all", "1");
  if (size) query.set("size", "1");
  if (filters) query.set("filters", JSON.stringify(filters));
  const path = query.size === 0 ? "/containers/json" : `/containers/json?${query}`;
  return api.get(path, z.array(only(ListedContainer, fields)), signal);
}

/**
 * Measures a container's writable layer, which is slow. Docker's containerd store fails a whole list with sizes if one
 * container in it is being removed (moby/moby#52012), so each is measured alone. Throws like {@link listContainers}.
 */
export async function writableLayerBytes(api: EngineApi, id: string, signal?: AbortSignal): Promise<number> {
  const options = { all: true, filters: { id: [id] }, ...(signal && { signal }) };
  try {
    const [sized] = await listContainers(api, ["SizeRw"], { ...options, size: true });
    return sized?.SizeRw ?? 0;
  } catch (error) {
    const [listed] = await listContainers(api, ["State"], options);
    if (listed === undefined || ["removing", "dead"].includes(listed.State)) return 0;
    throw error;
  }
}

/** Inspects a container that must exist. Throws like {@link listContainers}. */
export function inspectContainer<Field extends keyof InspectedContainer>(
  api: EngineApi,
  id: string,
  fields: readonly Field[],
): Promise<Pick<InspectedContainer, Field>> {
  return api.get(`/containers/${id}/json`, only(InspectedContainer, fields));
}

/** Like {@link inspectContainer}, but returns undefined if the container is gone. */
export function findContainer<Field extends keyof InspectedContainer>(
  api: EngineApi,
  id: string,
  fields: readonly Field[],
  signal?: AbortSignal,
): Promise<Pick<InspectedContainer, Field> | undefined> {
  return api.find(`/containers/${id}/json`, only(InspectedContainer, fields), signal);
}

function only<Schema extends z.ZodObject, Field extends keyof z.infer<Schema> & string>(
  { shape }: Schema,
  fields: readonly Field[],
) {
  const picked: z.ZodType = z.object(Object.fromEntries(fields.map((field) => [field, shape[field]])));
  return picked as z.ZodType<Pick<z.infer<Schema>, Field>>; // fromEntries loses the type of each field
}
