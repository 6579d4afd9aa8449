import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { Mount, VolumeCreate } from "../../../../src/api/index.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import { type Invocation, imageOf } from "./images.ts";
import { appendRow, hostPaths, isPath, isScratch, isWithin, rowsIn } from "./storage.ts";

export interface OpenMount {
  /** A volume name or a host path. Empty for a volume that is deleted with its container. */
  readonly source: string;
  readonly target: string;
  readonly directory: string;
  readonly isWritable: boolean;
}

/** A container as the host sees it. A `foreign` one was started by another engine. */
export interface Workload {
  readonly kind: "task" | "one-off" | "foreign";
  readonly name: string;
  /** Empty for a foreign container. */
  readonly service: string;
  /** 0 unless the container is a replica. */
  readonly slot: number;
  readonly command: Invocation & { readonly Env: readonly string[] };
  /** Includes the image's volumes, but no scratch directories. */
  readonly mounts: readonly OpenMount[];
}

export interface MachineObserver {
  /** Called before the container writes its first row. */
  starting(machine: Machine, workload: Workload): void;
  wrote(mount: OpenMount, row: string): void;
  deleting(machine: Machine, volume: string): void;
}

/** A host's disk and the containers that write to it. Hosts share no files. */
export class Machine {
  readonly host: MemoryHost;
  /** The directory that stands for the host's `/`. */
  readonly disk: string;
  readonly #observer: MachineObserver;
  /** Includes exited containers, which keep their volumes in use. */
  readonly #workloads = new Map<string, Workload>();
  readonly #running = new Set<Workload>();
  #rows = 0;

  constructor(host: MemoryHost, disk: string, observer: MachineObserver) {
    this.host = host;
    this.disk = disk;
    this.#observer = observer;
    host.containers.exits.subscribe(({ name }) => this.stop(name));
  }

  get name(): string {
    return this.host.name;
  }

  get running(): readonly Workload[] {
    return [...this.#running];
  }

  get volumes(): readonly string[] {
    return [...this.host.containers.volumes.keys()];
  }

  directoryOf(source: string): string {
    return isPath(source) ? join(this.disk, source) : join(this.disk, "volumes", source, "_data");
  }

  /** Returns the rows that a mount of `source` shows on this host, including those in subdirectories. */
  rowsOf(source: string): readonly string[] {
    const sources = isPath(source) ? hostPaths.filter((path) => isWithin(path, source)) : [source];
    return sources.flatMap((one) => rowsIn(this.directoryOf(one)));
  }

  hasData(source: string): boolean {
    return this.rowsOf(source).length > 0;
  }

  usersOf(volume: string): readonly string[] {
    return [...this.#workloads.values()]
      .filter(({ mounts }) => mounts.some(({ source }) => source === volume))
      .map(({ name }) => name);
  }

  /** Pulls an image. Until then, the host doesn't know its command or volumes. */
  pull(image: string): void {
    this.host.containers.images.set(withoutDigest(image), imageOf(image));
  }

  /** Removes the images that no running container uses. */
  pruneImages(): void {
    const { images } = this.host.containers;
    const used = this.running.map(({ command }) => withoutDigest(command.Image ?? ""));
    for (const image of images.keys()) if (!used.includes(image)) images.delete(image);
  }

  createVolume(volume: VolumeCreate): void {
    const { volumes } = this.host.containers;
    if (volumes.has(volume.Name)) return;
    const Mountpoint = this.directoryOf(volume.Name);
    mkdirSync(Mountpoint, { recursive: true });
    volumes.set(volume.Name, { ...volume, Engine: "weft", Driver: "local", Mountpoint });
  }

  /** Creates an empty volume or host directory, unless it exists. */
  create(source: string): void {
    if (isPath(source)) mkdirSync(this.directoryOf(source), { recursive: true });
    else this.createVolume({ Name: source, Labels: {}, Options: {} });
  }

  /** Adds a row without a container, as restoring files by hand would. */
  fill(source: string): void {
    this.create(source);
    this.#append(this.directoryOf(source));
  }

  removeVolume(name: string): void {
    this.#observer.deleting(this, name);
    this.host.containers.volumes.delete(name);
    rmSync(join(this.disk, "volumes", name), { recursive: true });
  }

  start(container: Omit<Workload, "mounts">, given: readonly Mount[]): Workload {
    const ofImage = imageOf(container.command.Image)
      .Volumes.filter((path) => !given.some(({ Target }) => Target === path))
      .map((Target) => ({ Source: "", Target, ReadOnly: false }));
    const mounts = [...given, ...ofImage].map((mount) => this.#open(container.name, mount));
    for (const { source } of mounts) if (isScratch(source)) this.fill(source);
    const workload = { ...container, mounts: mounts.filter(({ source }) => !isScratch(source)) };
    this.#observer.starting(this, workload);
    this.#workloads.set(workload.name, workload);
    this.#running.add(workload);
    this.#write(workload);
    return workload;
  }

  stop(name: string): void {
    const workload = this.#workloads.get(name);
    if (workload === undefined || !this.#running.delete(workload)) return;
    this.#write(workload); // a database writes a checkpoint when it stops
  }

  remove(name: string): void {
    this.stop(name);
    this.#workloads.delete(name);
  }

  /** Has every running container append a row to each of its writable mounts. */
  writeRows(): void {
    for (const workload of this.#running) this.#write(workload);
  }

  #write(workload: Workload): void {
    for (const mount of workload.mounts.filter(({ isWritable }) => isWritable))
      this.#observer.wrote(mount, this.#append(mount.directory));
  }

  #append(directory: string): string {
    const row = `${this.name}-${++this.#rows}`;
    appendRow(directory, row);
    return row;
  }

  #open(container: string, mount: Pick<Mount, "Source" | "Target" | "ReadOnly">): OpenMount {
    const { Source: source, Target: target, ReadOnly } = mount;
    if (source !== "") this.create(source);
    const directory =
      source === "" ? join(this.disk, "containers", container, target) : this.directoryOf(source);
    return { source, target, directory, isWritable: !ReadOnly };
  }
}

function withoutDigest(image: string): string {
  return image.replace(/@.*/, "");
}
