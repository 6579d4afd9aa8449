// Measures what weft and its engines keep on this host's disks, by the names that users know.

import { execFile } from "node:child_process";
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import type { DiskUser } from "../api/index.ts";
import type { NodeRecords } from "../cluster/index.ts";
import type { Images } from "../containers/images/index.ts";
import type { ContainerRegistry } from "../containers/index.ts";
import type { Launcher } from "../containers/runtime/index.ts";
import { findExecutable, listDir, shortId, taskLabel, tryRead } from "../core/index.ts";
import {
  type EngineApi,
  engineImageSizes,
  type HostEngines,
  listContainers,
  writableLayerBytes,
} from "../engines/index.ts";
import { type Executors, localTask, serviceNameOf } from "../services/index.ts";

export interface DiskDeps {
  readonly root: string;
  readonly records: NodeRecords;
  readonly registry: Pick<ContainerRegistry, "all">;
  readonly launcher: Pick<Launcher, "dirOf">;
  readonly images: Pick<Images, "images">;
  readonly executors: Executors;
  readonly engines: Pick<HostEngines, "added">;
}

/** Something that uses the disk that holds `path`. Without `bytes`, it is everything under that path. */
interface Entry extends Pick<DiskUser, "Kind" | "Name" | "Service"> {
  readonly path: string;
  readonly bytes?: number | undefined;
}

/** A disk user, and the device of its file system. */
export type LocatedUser = DiskUser & { readonly device: number | undefined };

/** Engines and du(1) walk every file, which takes long on a large volume. */
export const measureTimeoutMs = 120_000;

/** Lists the disk users, largest first. Throws ENGINE, and the error of a du(1) that can't run or finish. */
export async function diskUsers(deps: DiskDeps): Promise<readonly LocatedUser[]> {
  const engines = await Promise.all((await deps.engines.added()).map((one) => engineEntries(deps, one)));
  const entries = [...runtimeEntries(deps), ...engines.flat(), ...(await volumeEntries(deps))];
  const measured = await treeSizes(entries.flatMap(({ path, bytes }) => (bytes === undefined ? path : [])));
  const users = new Map<string, LocatedUser>();
  for (const { path, bytes = measured.get(path) ?? 0, ...user } of entries) {
    const device = tryRead(() => statSync(path).dev);
    const key = `${user.Kind} ${user.Name} ${device}`;
    if (bytes > 0) users.set(key, { ...user, device, Bytes: bytes + (users.get(key)?.Bytes ?? 0) });
  }
  return [...users.values()].sort((a, b) => b.Bytes - a.Bytes);
}

function runtimeEntries(deps: DiskDeps): readonly Entry[] {
  const { root, records, registry, launcher } = deps;
  const images = deps.images.images({}).map(({ Id, RepoTags, RepoDigests, PulledAs, Size }): Entry => {
    const Name = RepoTags[0] ?? PulledAs ?? RepoDigests[0] ?? shortId(Id);
    return { Kind: "image", Name, path: join(root, "images"), bytes: Size };
  });
  const containers = [...registry.all()].flatMap(({ id, name, config, process }): Entry[] => {
    const dir = launcher.dirOf(id);
    const owner = ownerOf(records, name, config.Labels, process !== undefined);
    // The current log is also linked under a number, unless it has never been rotated.
    const rotated = listDir(dir).filter((file) => /^log\.\d+$/.test(file));
    return [
      ...["layers", "volumes"].map((part) => ({ ...owner, path: join(dir, part) })),
      ...(rotated.length > 0 ? rotated : ["log"]).map((file) => logEntry(name, join(dir, file))),
    ];
  });
  const savedLogs = listDir(join(root, "finished")).map((task) =>
    logEntry(localTask(records, task)?.name ?? shortId(task), join(root, "finished", task)),
  );
  const own = Object.entries({ shipped: "shipped images", store: "records", etcd: "etcd" }).map(
    ([dir, Name]): Entry => ({ Kind: "weft", Name, path: join(root, dir) }),
  );
  return [...images, ...containers, ...savedLogs, ...own];
}

async function engineEntries(
  { records }: DiskDeps,
  { api, dir }: { readonly api: EngineApi; readonly dir: string },
): Promise<readonly Entry[]> {
  const signal = AbortSignal.timeout(measureTimeoutMs);
  const images = await engineImageSizes(api, signal);
  const listed = await listContainers(api, ["Id", "Names", "Labels", "State"], { all: true, signal });
  const containers = await Array.fromAsync(listed, async ({ Id, Names: [name = Id], Labels, State }) => {
    const bytes = await writableLayerBytes(api, Id, signal);
    return [
      { ...ownerOf(records, name, Labels, State === "running"), path: dir, bytes },
      logEntry(name, join(dir, api.name === "Docker" ? "containers" : "overlay-containers", Id)),
    ];
  });
  return [
    ...images.map(({ name: Name, bytes }): Entry => ({ Kind: "image", Name, path: dir, bytes })),
    ...containers.flat(),
  ];
}

/** A volume with a `device` option keeps its data somewhere else. */
async function volumeEntries({ executors: { runtime, engine } }: DiskDeps): Promise<readonly Entry[]> {
  return [...(await runtime.volumes()), ...(engine.isAdded ? await engine.volumes() : [])]
    .filter(({ Driver, Options }) => Driver === "local" && Options.device === undefined)
    .map(({ Name, Mountpoint }) => ({ Kind: "volume", Name, path: Mountpoint }));
}

function ownerOf(
  records: NodeRecords,
  Name: string,
  labels: Readonly<Record<string, string>>,
  isRunning: boolean,
) {
  const task = localTask(records, labels[taskLabel] ?? "");
  if (task === undefined) return { Kind: "container", Name } as const;
  return { Kind: "task", Name, ...(isRunning && { Service: serviceNameOf(task) }) } as const;
}

function logEntry(Name: string, path: string): Entry {
  return { Kind: "log", Name, path };
}

/** Measures directory trees with du(1), which costs the daemon no memory or time however many files there are. */
function treeSizes(paths: readonly string[]): Promise<ReadonlyMap<string, number>> {
  const existing = paths.filter(existsSync);
  if (existing.length === 0) return Promise.resolve(new Map());
  const options = { cwd: "/", timeout: measureTimeoutMs, maxBuffer: Number.POSITIVE_INFINITY };
  return new Promise((resolve, reject) => {
    execFile(
      findExecutable("du", ["/bin"]) ?? "du",
      ["-skx", "--", ...existing],
      options,
      (error, output) => {
        // du exits with 1 if a file disappears while it counts.
        if (error !== null && error.code !== 1) return reject(error);
        const rows = output.matchAll(/^(\d+)\t(.*)$/gm);
        resolve(new Map(Array.from(rows, ([, kilobytes, path = ""]) => [path, 1024 * Number(kilobytes)])));
      },
    );
  });
}
