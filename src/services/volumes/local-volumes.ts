// Reads and writes this node's volumes, whichever engine owns them.
//
// An archive is extracted into a staging volume of the same engine, and therefore on the same file system. The
// real volume is created only after that, and receives the files in one rename. A partial copy is never visible
// under the real name.

import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { type Bytes, serveTransfer } from "../../api/index.ts";
import type { NodeRpc } from "../../cluster/index.ts";
import {
  assertSpace,
  checkVolume,
  isStagingVolume,
  type VolumeFiles,
} from "../../containers/volumes/index.ts";
import { isId, KeyedLock, shortId, WeftError } from "../../core/index.ts";
import type { ExecutorContainer, StoredVolume, TaskExecutor } from "../agent/executor.ts";
import { recordMove } from "../agent/stale-copies.ts";
import { contentOf, kindOfVolume } from "../agent/task-storage.ts";
import type { VolumeRef } from "../model/volume-move.ts";
import { appendChecksum, verifyChecksum } from "./checksum.ts";
import {
  assertUnused,
  inspectRpc,
  movedRpc,
  TransferRequest,
  transferRpc,
  usersOf,
  type VolumeCopy,
} from "./protocol.ts";

export interface VolumeOwner
  extends Pick<TaskExecutor, "volumes" | "usersOf" | "prepareVolume" | "tasks" | "find"> {
  removeVolume(name: string): Promise<void>;
}

export interface LocalVolumesInit {
  readonly runtime: VolumeOwner;
  readonly engine: VolumeOwner & { readonly isAdded: boolean };
  readonly files: Pick<VolumeFiles, keyof VolumeFiles>;
  readonly nodeRpc: NodeRpc;
}

/** Holds the ID of the move that wrote a volume. */
const moveLabel = "weft.move";

/** Serves the requests in protocol.ts. */
export class LocalVolumes {
  readonly #init: LocalVolumesInit;
  readonly #lock = new KeyedLock();
  /** Distinguishes this daemon's staging volumes from leftovers. */
  readonly #stagingPrefix = `weft-staging-${randomUUID()}-`;
  #stagingCount = 0;

  constructor(init: LocalVolumesInit) {
    this.#init = init;
    init.nodeRpc.handle(inspectRpc, async (volume) => {
      const copy = await inspect(await this.#ownerOf(volume), volume.name);
      return copy === undefined ? [] : [copy];
    });
    init.nodeRpc.handle(movedRpc, async ({ from, to, ...volume }) => {
      const directory = await directoryOf(await this.#ownerOf(volume), volume.name);
      recordMove(init.nodeRpc, directory, from, to);
      return [];
    });
    init.nodeRpc.handleStream(transferRpc, async (body) => {
      const request = TransferRequest.parse(body);
      return (stream) => void serveTransfer(stream, (input, signal) => this.#run(request, input, signal));
    });
  }

  /** Removes the staging volumes of a previous daemon. */
  removeLeftovers(): Promise<void> {
    return this.#lock.run("/leftovers", () => this.#removeLeftovers());
  }

  async #removeLeftovers(): Promise<void> {
    const { runtime, engine } = this.#init;
    // An engine that is down is reported elsewhere. The next write cleans up after it.
    const inEngine = engine.isAdded ? await engine.volumes().catch(() => []) : [];
    const isLeftover = ({ Name }: StoredVolume) =>
      isStagingVolume(Name) && !Name.startsWith(this.#stagingPrefix);
    for (const { Name } of inEngine.filter(isLeftover)) await engine.removeVolume(Name);
    for (const { Name } of (await runtime.volumes()).filter(isLeftover)) await runtime.removeVolume(Name);
  }

  async *#run(request: TransferRequest, input: Bytes, signal: AbortSignal): AsyncIterable<Uint8Array> {
    const { files } = this.#init;
    const { name } = request;
    checkVolume({ Name: name, Options: {} });
    const owner = await this.#ownerOf(request);
    switch (request.operation) {
      case "check-read":
        await files.check(signal);
        return yield Buffer.from(String(await files.usedBytes(await directoryOf(owner, name), signal)));
      case "read": {
        const archive = files.archive(await directoryOf(owner, name), signal);
        return yield* request.move === undefined ? archive : appendChecksum(archive);
      }
      case "check-write":
      case "write":
        return this.#lock.run(name, () => this.#write(owner, request, input, signal));
      case "remove":
        return this.#lock.run(name, () => remove(owner, name));
    }
  }

  async #write(owner: VolumeOwner, request: TransferRequest, archive: Bytes, signal: AbortSignal) {
    const { files } = this.#init;
    const { name, labels, move, bytes = 0 } = request;
    await this.#checkWritable(owner, request);
    await this.removeLeftovers();
    const staging = `${this.#stagingPrefix}${this.#stagingCount++}`;
    await owner.prepareVolume({ Name: staging, Labels: {}, Options: {} });
    try {
      const dir = await directoryOf(owner, staging);
      assertSpace(dir, bytes);
      if (request.operation === "check-write") return await files.check(signal);

      const staged = join(dir, "files");
      await files.extract(staged, move === undefined ? archive : verifyChecksum(archive), signal);

      const exists = await this.#checkWritable(owner, request); // extracting may have taken hours
      signal.throwIfAborted();
      // A move recreates even an empty volume, because labels can't be changed.
      if (exists && move !== undefined) await remove(owner, name);
      const Labels = { ...labels, ...(move !== undefined && { [moveLabel]: move }) };
      await owner.prepareVolume({ Name: name, Labels, Options: {} });
      await files.publish(staged, await directoryOf(owner, name));
    } finally {
      await owner.removeVolume(staging);
    }
  }

  /** Returns whether a write would replace a copy. Throws VOLUME_IN_USE or VOLUME_EXISTS if it must be kept. */
  async #checkWritable(owner: VolumeOwner, { name, move }: TransferRequest): Promise<boolean> {
    const copy = await inspect(owner, name);
    if (copy === undefined) return false;
    assertUnused(name, usersOf(copy));
    await directoryOf(owner, name); // rejects a volume that is not a plain directory
    if (copy.isEmpty || (move !== undefined && copy.labels[moveLabel] === move)) return true;
    const { nodeRpc } = this.#init;
    throw new WeftError(
      "VOLUME_EXISTS",
      `volume ${name} already contains data. To delete it, run weft volume rm --node ${nodeRpc.hostnameOf(nodeRpc.own)} ${name}`,
    );
  }

  async #ownerOf(volume: VolumeRef): Promise<VolumeOwner> {
    const { runtime, engine } = this.#init;
    if (volume.engine === "built-in" || !engine.isAdded) return runtime;
    if (volume.engine === "images" || (await find(engine, volume.name))) return engine;
    return (await find(runtime, volume.name)) ? runtime : engine;
  }
}

async function find(owner: VolumeOwner, name: string): Promise<StoredVolume | undefined> {
  return (await owner.volumes()).find(({ Name }) => Name === name);
}

async function directoryOf(owner: VolumeOwner, name: string): Promise<string> {
  const volume = await find(owner, name);
  if (volume === undefined) throw new WeftError("VOLUME_NOT_FOUND", `no such volume: ${name}`);
  if (volume.Driver === "local" && Object.keys(volume.Options).length === 0) return volume.Mountpoint;
  throw new WeftError(
    "INVALID_OPTION",
    `volume ${name} has a driver or mount options. Copy the files on its underlying storage instead`,
  );
}

async function inspect(owner: VolumeOwner, name: string): Promise<VolumeCopy | undefined> {
  const volume = await find(owner, name);
  if (volume === undefined) return undefined;
  const { IsEmpty: isEmpty, Created: created } = contentOf(volume);
  const { runningTasks, containers } = await classifyUsers(owner, name);
  const isLocal = kindOfVolume(volume) === "local";
  return { labels: volume.Labels, isEmpty, isLocal, created, runningTasks, containers };
}

/** Removes a volume, along with the containers of exited tasks, which are only kept for their logs. */
async function remove(owner: VolumeOwner, name: string): Promise<void> {
  if (!(await find(owner, name))) throw new WeftError("VOLUME_NOT_FOUND", `no such volume: ${name}`);
  const { runningTasks, containers, exitedTasks } = await classifyUsers(owner, name);
  assertUnused(name, [...runningTasks, ...containers]);
  for (const container of exitedTasks) await container.remove();
  await owner.removeVolume(name);
}

async function classifyUsers(owner: VolumeOwner, volume: string) {
  const containers: string[] = [];
  const runningTasks: string[] = [];
  const exitedTasks: ExecutorContainer[] = [];
  const tasks = (await owner.tasks()).filter(isId);
  for (const name of await owner.usersOf(volume)) {
    const task = tasks.find((id) => name.endsWith(`.${shortId(id)}`));
    const container = task && (await owner.find(task));
    if (task === undefined) containers.push(name);
    else if (container?.pid !== undefined) runningTasks.push(name);
    else if (container !== undefined) exitedTasks.push(container);
  }
  return { containers, runningTasks, exitedTasks };
}
