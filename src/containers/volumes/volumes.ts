import { randomUUID } from "node:crypto";
import { existsSync, mkdirSync, renameSync, rmdirSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { z } from "zod";
import {
  type Filters,
  filterBy,
  flagFilter,
  hasLabel,
  identityKeys,
  type Volume,
  VolumeCreate,
  type VolumeOperations,
  type VolumeRemoval,
} from "../../api/index.ts";
import {
  type Clock,
  deepEqual,
  KeyedLock,
  listDir,
  runAll,
  syncDir,
  timeText,
  WeftError,
} from "../../core/index.ts";
import { type Store, Table } from "../../core/store/index.ts";
import { sys, unlessErrno } from "../../linux/kernel/index.ts";
import { removeTree } from "../runtime/index.ts";
import { checkVolume, mountVolume } from "./volume-mount.ts";

/** A stored volume. `created` is a Unix timestamp in ms. */
const VolumeRecord = VolumeCreate.extend({ created: z.number() });
type VolumeRecord = z.infer<typeof VolumeRecord>;

export const volumeTable = new Table("volume", VolumeRecord);

export interface VolumesInit {
  /** The controller's root directory. Its `run` subdirectory is a tmpfs. */
  readonly root: string;
  readonly records: Pick<Store, "get" | "range" | "transact">;
  /** Returns the names of the containers that use a volume, including stopped ones. */
  readonly usersOf: (volume: string) => readonly string[];
  /** Returns the volumes that hold a service's data, even if no container uses them, with the service's name. */
  readonly reserved: () => Promise<ReadonlyMap<string, string>>;
  readonly nodeName: () => string;
  readonly clock: Pick<Clock, "now">;
}

/** Prefix for directories pending deletion. It can't collide, as volume names never start with a dot. */
const removedPrefix = ".removed-";

/** Whether a volume only holds an unfinished copy. Goes by the name, because a power cut can lose labels. */
export function isStagingVolume(name: string): boolean {
  return /^weft-staging-[0-9a-f-]{36}-\d+$/.test(name);
}

/**
 * Manages the host's named volumes. A plain volume is the directory `volumes/NAME/_data`. A volume with
 * options is mounted at `run/volumes/NAME/_data` while in use, and its files are never deleted because weft
 * doesn't own them.
 */
export class Volumes implements VolumeOperations {
  readonly #init: VolumesInit;
  readonly #dir: string;
  readonly #mounts: string;
  readonly #lock = new KeyedLock();

  constructor(init: VolumesInit) {
    this.#init = init;
    this.#dir = join(init.root, "volumes");
    this.#mounts = join(init.root, "run/volumes");
  }

  /** At startup, finishes interrupted removals and adopts volume directories that have no record. */
  async restore(): Promise<void> {
    for (const name of listDir(this.#dir))
      if (name.startsWith(removedPrefix)) await removeTree(join(this.#dir, name));
      else if (existsSync(join(this.#dir, name, "_data")))
        await this.createVolume(VolumeCreate.parse({ Name: name }));
    for (const name of listDir(this.#mounts)) await this.release(name);
    // A record can also outlive its directory. The cleanup of staging volumes only sees those that exist.
    for (const { Name, Mountpoint } of this.volumes({}))
      if (isStagingVolume(Name) && !existsSync(Mountpoint)) await this.deleteVolume(Name);
  }

  createVolume(request: VolumeCreate): Promise<Volume> {
    return this.#lock.run(request.Name, async () => this.#view(await this.#create(request)));
  }

  /**
   * Returns a volume's data directory for a starting container, creating and mounting the volume if needed.
   * Throws INVALID_NAME, INVALID_OPTION, VOLUME_EXISTS or VOLUME_UNAVAILABLE.
   */
  open(request: VolumeCreate): Promise<string> {
    return this.#lock.run(request.Name, async () => {
      const volume = await this.#create(request);
      const path = this.#pathOf(volume);
      const mounted = join(dirname(path), "mounted"); // marker, since stat hangs if the server is down
      if (isPlain(volume) || existsSync(mounted)) return path;
      this.#unmount(volume.Name);
      await mountVolume(volume, path);
      mkdirSync(mounted);
      return path;
    });
  }

  /** Unmounts a volume unless a container still uses it. */
  release(name: string): Promise<void> {
    return this.#lock.run(name, async () => {
      if (this.#init.usersOf(name).length === 0) this.#unmount(name);
    });
  }

  volumes(filters: Filters): readonly Volume[] {
    const all = volumeTable.list(this.#init.records).map((volume) => this.#view(volume));
    return all.filter(volumeFilter(filters));
  }

  /** Lists volumes, skipping any whose data directory was deleted outside of weft. */
  existing(): readonly Volume[] {
    return this.volumes({}).filter((volume) => !isPlain(volume) || existsSync(volume.Mountpoint));
  }

  /** Returns where the data of a volume without options is, whether or not the volume exists. */
  directoryOf(name: string): string {
    return join(this.#dir, name, "_data");
  }

  /** Checks that a volume with options can be mounted, without creating it. Throws VOLUME_UNAVAILABLE. */
  async tryMount(volume: VolumeCreate): Promise<void> {
    const name = `.probe-${randomUUID()}`;
    await mountVolume(volume, join(this.#mounts, name, "_data")).finally(() => this.#unmount(name));
  }

  volume(name: string): Volume {
    const volume = volumeTable.list(this.#init.records).find(({ Name }) => Name === name);
    if (volume !== undefined) return this.#view(volume);
    throw new WeftError(
      "VOLUME_NOT_FOUND",
      `no such volume: ${name}. Docker and Podman volumes are managed separately`,
    );
  }

  async removeVolume(name: string): Promise<void> {
    this.volume(name);
    assertUnreserved(name, await this.#init.reserved(), this.#init.nodeName());
    await this.deleteVolume(name);
  }

  /** Like {@link removeVolume}, for callers that know that no service needs the volume. */
  deleteVolume(name: string): Promise<void> {
    return this.#lock.run(name, async () => {
      const { UsedBy } = this.volume(name);
      if (UsedBy.length > 0)
        throw new WeftError(
          "VOLUME_IN_USE",
          `volume ${name} is in use by container ${UsedBy.slice(0, 3).join(", ")}. Remove the container first`,
        );
      this.#unmount(name);
      // Rename the directory first, so that after a crash a new volume with this name can't see half-deleted
      // data.
      const removed = join(this.#dir, removedPrefix + randomUUID());
      if (existsSync(join(this.#dir, name))) {
        renameSync(join(this.#dir, name), removed);
        syncDir(this.#dir); // or a power failure could bring the volume back
      }
      await removeTree(removed);
      await this.#init.records.transact((transaction) => volumeTable.delete(transaction, name));
    });
  }

  async pruneVolumes(filters: Filters): Promise<VolumeRemoval> {
    const reserved = await this.#init.reserved();
    const unused = this.volumes({ ...filters, dangling: ["true"] }).map(({ Name }) => Name);
    const VolumesDeleted = unused.filter((name) => !reserved.has(name));
    await runAll(
      "remove volumes",
      VolumesDeleted.map((name) => () => this.deleteVolume(name)),
    );
    return { VolumesDeleted };
  }

  /**
   * Gets or creates a volume. A request without options matches any existing volume of that name. A directory
   * with no record, as after restoring a backup, is adopted with its files.
   */
  async #create(request: VolumeCreate): Promise<VolumeRecord> {
    checkVolume(request);
    const { records, clock } = this.#init;
    const known = volumeTable.get(records, request.Name);
    if (known !== undefined && !isPlain(request) && !deepEqual(known.Options, request.Options))
      throw new WeftError(
        "VOLUME_EXISTS",
        `volume ${request.Name} already exists with different options. Choose another name, or delete the volume and its data with weft volume rm ${request.Name}`,
      );
    const volume = known ?? { ...request, created: clock.now() };
    if (known === undefined)
      await records.transact((transaction) => volumeTable.put(transaction, volume.Name, volume));
    if (!isPlain(volume)) return volume;
    mkdirSync(this.#dir, { recursive: true, mode: 0o700 }); // may contain setuid binaries
    mkdirSync(this.#pathOf(volume), { recursive: true, mode: 0o755 });
    return volume;
  }

  #unmount(name: string): void {
    const dir = join(this.#mounts, name);
    if (!existsSync(dir)) return;
    // Both errors mean that it is not mounted.
    unlessErrno(["EINVAL", "ENOENT"], () => sys.umount(join(dir, "_data"), sys.MNT_DETACH));
    if (existsSync(join(dir, "_data"))) rmdirSync(join(dir, "_data")); // fails safely if not empty
    rmSync(dir, { recursive: true });
  }

  #pathOf(volume: VolumeRecord): string {
    return join(isPlain(volume) ? this.#dir : this.#mounts, volume.Name, "_data");
  }

  #view(volume: VolumeRecord): Volume {
    const { created, ...fields } = volume;
    return {
      ...fields,
      Driver: "local",
      CreatedAt: timeText(created),
      Mountpoint: this.#pathOf(volume),
      UsedBy: [...this.#init.usersOf(volume.Name)],
    };
  }
}

/** Throws VOLUME_IN_USE if a volume holds a service's data. `node` is the name of its node. */
export function assertUnreserved(name: string, reserved: ReadonlyMap<string, string>, node: string): void {
  if (reserved.has(name))
    throw new WeftError(
      "VOLUME_IN_USE",
      `volume ${name} holds the data of service ${reserved.get(name)}. To delete that data, run weft volume rm --release --node ${node} ${name} on a manager`,
    );
}

/** Builds a predicate for the `name`, `label` and `dangling` filters. Throws INVALID_OPTION. */
export function volumeFilter(
  filters: Filters,
): (volume: Pick<Volume, "Name" | "Labels" | "UsedBy">) => boolean {
  const passes = filterBy<Pick<Volume, "Labels" | "UsedBy"> & { id: string; name: string }>(filters, {
    name: identityKeys.name,
    label: ({ Labels }, value) => hasLabel(Labels, value),
    dangling: flagFilter("dangling", ({ UsedBy }) => UsedBy.length === 0),
  });
  return (volume) => passes({ ...volume, id: volume.Name, name: volume.Name });
}

function isPlain({ Options }: VolumeCreate): boolean {
  return Object.keys(Options).length === 0;
}
