// Reports the data that a node's other containers have mounted, so that a deploy doesn't replace them without it.

import { constants } from "node:fs";
import { lstat, open, opendir, stat } from "node:fs/promises";
import { join, posix, resolve } from "node:path";
import type { ContainerMounts } from "../../containers/index.ts";
import {
  compact,
  composeProjectLabel,
  composeServiceLabel,
  maxTreeBytes,
  type TreeEntry,
  taskLabel,
  treeDigest,
  treeEntryBytes,
  treeFiles,
} from "../../core/index.ts";
import type { MountedData, MountedDataRequest } from "../model/protocol.ts";

/** Bounds the search for a tree's last change. */
const maxCheckedEntries = 5000;
/** Bound the size of a response. */
const [maxListedFiles, maxListedPathLength] = [200, 200];

/**
 * Returns the function that answers a survey's questions about mounts. `list` must include stopped containers. A container whose data was
 * reported once is remembered for that stack until the daemon exits, because `docker compose down` removes the container and
 * leaves the data.
 */
export function mountedData(list: () => Promise<readonly ContainerMounts[]>) {
  const byStack = new Map<string, Map<string, ContainerMounts>>();
  return async (request: MountedDataRequest): Promise<readonly MountedData[]> => {
    const remembered = byStack.get(request.project) ?? new Map<string, ContainerMounts>();
    // The managers know their own tasks from the records.
    const current = (await list()).filter(({ labels }) => !(taskLabel in labels));
    const removed = [...remembered.values()].filter(({ name }) => !current.some((one) => one.name === name));
    const found: MountedData[] = [];
    for (const container of [...current, ...removed]) {
      const data = await dataOf(container, request);
      if (data.length > 0) remembered.set(container.name, { ...container, isRunning: false });
      found.push(...data);
    }
    if (remembered.size > 0) byStack.set(request.project, remembered);
    for (const path of request.paths) {
      const content = await describe(path);
      if (content !== undefined) found.push(content);
    }
    return found;
  };
}

async function dataOf(
  { name, engine, isRunning, labels, mounts }: ContainerMounts,
  { targets, project }: MountedDataRequest,
): Promise<readonly MountedData[]> {
  const service = isSameProject(labels[composeProjectLabel] ?? "", project)
    ? labels[composeServiceLabel]
    : undefined;
  const found: MountedData[] = [];
  for (const { source, volume, isReadOnly, ...mount } of mounts) {
    const target = resolve("/", mount.target);
    const isWanted =
      (volume === undefined && targets.some((one) => resolve("/", one) === target)) || service !== undefined;
    const content = isWanted ? await describe(source) : undefined;
    const container = { name, engine, isRunning, target, isReadOnly, ...compact({ service, volume }) };
    if (content !== undefined) found.push({ ...content, container });
  }
  return found;
}

/** Compose derives a project's name from its directory, so users misremember its punctuation. */
function isSameProject(one: string, other: string): boolean {
  const plain = (name: string) => name.replace(/[-_.]/g, "").toLowerCase();
  return plain(one) === plain(other);
}

/** Returns undefined if the path does not exist, or is a socket or device. */
async function describe(path: string): Promise<MountedData | undefined> {
  const stats = await stat(path).catch(() => undefined); // a stopped container's source may be gone
  if (!stats?.isFile() && !stats?.isDirectory()) return undefined;
  // Whatever is too large or too strange to compare counts as data that differs from any upload.
  const entries = await readTree(path, stats.isFile()).catch(() => undefined);
  return {
    path,
    isFile: stats.isFile(),
    files: treeFiles(entries ?? [])
      .flatMap(({ Path }) => (Path.length <= maxListedPathLength ? Path : []))
      .slice(0, maxListedFiles),
    changed: await lastChange(path),
    ...compact({ digest: entries ? treeDigest(entries) : "" }),
  };
}

/** Returns a tree's newest ctime, which nothing can backdate. In a large tree, looks only near the root. */
async function lastChange(root: string): Promise<number> {
  let newest = 0;
  const queue = [root];
  for (const path of queue) {
    try {
      const stats = await (path === root ? stat : lstat)(path);
      newest = Math.max(newest, stats.ctimeMs);
      if (!stats.isDirectory()) continue;
      for await (const { name } of await opendir(path)) {
        if (queue.length >= maxCheckedEntries) break;
        queue.push(join(path, name));
      }
    } catch {
      // It has just been removed, which changes its directory.
    }
  }
  return newest;
}

/** Reads a tree that a container may be changing. Returns undefined if it could not have been uploaded. */
async function readTree(root: string, isFile: boolean): Promise<readonly TreeEntry[] | undefined> {
  const entries: TreeEntry[] = [];
  const queue = [{ Path: "", isFile }];
  let budget = maxTreeBytes;
  for (const { Path, isFile } of queue) {
    if (isFile) {
      const data = await readSmallFile(join(root, Path), budget, Path === "");
      if (data === undefined) return undefined;
      budget -= data.length;
      entries.push({ Path, Data: data.toString("base64") });
      continue;
    }
    for await (const entry of await opendir(join(root, Path))) {
      budget -= treeEntryBytes;
      if (budget < 0 || !(entry.isFile() || entry.isDirectory())) return undefined;
      queue.push({ Path: posix.join(Path, entry.name), isFile: entry.isFile() });
    }
  }
  return entries;
}

/** Never blocks, even if the file has just been replaced with a named pipe. */
async function readSmallFile(path: string, maxBytes: number, isRoot: boolean): Promise<Buffer | undefined> {
  await using file = await open(
    path,
    constants.O_RDONLY | constants.O_NONBLOCK | (isRoot ? 0 : constants.O_NOFOLLOW),
  );
  const { size } = await file.stat();
  return size > maxBytes ? undefined : (await file.read(Buffer.alloc(size), 0, size, 0)).buffer;
}
