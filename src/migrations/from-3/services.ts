// The parts of a 1.0.0-rc.1 service from which its storage records are derived.

import { resolve } from "node:path";
import { z } from "zod";
import type { StoreReader } from "../../core/store/index.ts";
import { recordsIn } from "../records.ts";

const Strings = z.record(z.string(), z.string());

const Mount = z.object({
  Type: z.string(),
  Source: z.string(),
  Target: z.string().transform((target) => resolve("/", target)),
  ReadOnly: z.boolean(),
  Volume: z.object({ Labels: Strings, Options: Strings }).optional(),
  Project: z.object({ Volume: z.string() }).optional(),
});
export type Mount = z.infer<typeof Mount>;

const Container = z.object({
  Command: z.object({
    Image: z.string().optional(),
    Rootfs: z.string(),
    Entrypoint: z.array(z.string()).optional(),
    Args: z.array(z.string()),
    Mounts: z.array(Mount),
  }),
});

const UpdateConfig = z.object({ Order: z.string() });

const ServiceRecord = z.object({
  id: z.string(),
  updated: z.number(),
  oneOff: z.unknown().optional(),
  spec: z.object({
    Name: z.string(),
    Labels: Strings,
    Mode: z.string(),
    Replicas: z.number(),
    Container,
    Update: UpdateConfig,
    Rollback: UpdateConfig.optional(),
  }),
});

const TaskRecord = z.object({
  id: z.string(),
  service: z.string(),
  slot: z.number(),
  node: z.string().optional(),
  created: z.number(),
  spec: z.object({ template: z.string(), desiredState: z.string(), isHeld: z.boolean().optional() }),
  /** `storage` has the kind of each mount, once the node has prepared the task. */
  status: z.object({ state: z.string(), storage: z.array(z.string()).optional() }),
});

export interface Task extends z.infer<typeof TaskRecord> {
  readonly mounts: readonly Mount[];
}

export interface Service extends z.infer<typeof ServiceRecord> {
  /** Oldest first. */
  readonly tasks: readonly Task[];
}

export interface Holder {
  readonly id: string;
  readonly hostname: string;
}

/** Returns every service except those of `weft service run`, which have no storage of their own. */
export function readServices(reader: StoreReader): readonly Service[] {
  const templates = recordsIn(reader, "task-templates/", z.object({ container: Container }));
  const tasks = [...recordsIn(reader, "tasks/", TaskRecord.extend({ sequence: z.number() })).values()]
    .sort((a, b) => a.sequence - b.sequence)
    .map((task) => ({
      ...task,
      mounts: templates.get(`task-templates/${task.spec.template}`)?.container.Command.Mounts ?? [],
    }));
  const tasksByService = Map.groupBy(tasks, ({ service }) => service);
  return [...recordsIn(reader, "services/", ServiceRecord).values()]
    .filter(({ oneOff }) => oneOff === undefined)
    .map((service) => ({ ...service, tasks: tasksByService.get(service.id) ?? [] }));
}

export function hasReplicas({ spec }: Service): boolean {
  return spec.Mode.startsWith("global") || spec.Replicas > 1;
}

/** Returns the mounts whose files a later task of the same replica may expect to find. */
export function persistentMounts({ spec }: Service): readonly Mount[] {
  return spec.Container.Command.Mounts.filter(({ Type, Source, ReadOnly, Volume }) => {
    const isDisposable = Volume?.Options.type === "tmpfs" || Volume?.Labels["weft.disposable"] === "true";
    const isPerTask = Source === "" || /\.Task\.(ID|Name)/.test(Source);
    return Type !== "tmpfs" && !ReadOnly && !isDisposable && !isPerTask;
  });
}

/** Returns the kind of storage that a task's node found behind a mount, if the task has that mount. */
export function storageOf({ mounts, status }: Task, { Source, Target }: Mount): string | undefined {
  return status.storage?.[mounts.findIndex((one) => one.Source === Source && one.Target === Target)];
}

/** Returns the image's repository without its registry, or else the path of the root filesystem. */
export function repositoryOf({ spec }: Service): string {
  const { Image, Rootfs } = spec.Container.Command;
  if (Image === undefined) return Rootfs;
  return Image.replace(/@.*/, "")
    .replace(/^(localhost|[^/]*[.:][^/]*)\//, "")
    .replace(/:.*/, "")
    .replace(/^library\//, "");
}

/** Expands the placeholders in a mount's source. Without `node`, it keeps those that depend on the node. */
export function sourceOf({ Source }: Mount, { id, spec }: Service, slot: number, node?: Holder): string {
  const values = new Map([
    [".Service.ID", id.slice(0, 12)],
    [".Service.Name", spec.Name],
    [".Node.ID", node?.id.slice(0, 12)],
    [".Node.Hostname", node?.hostname],
    [".Node.Platform.OS", node && "linux"],
    [".Task.Slot", slot === 0 ? node?.id.slice(0, 12) : String(slot)],
  ]);
  return Source.replace(/\{\{\s*([^{}]*?)\s*\}\}/g, (_, name: string) => {
    const [, quoted, plain] =
      /^index\s+\.Service\.Labels\s+["`](.*)["`]$|^\.Service\.Labels\.(\w+)$/.exec(name) ?? [];
    const label = quoted ?? plain;
    return label === undefined ? (values.get(name) ?? `{{${name}}}`) : (spec.Labels[label] ?? "");
  });
}
