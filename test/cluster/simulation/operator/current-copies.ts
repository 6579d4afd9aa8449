// Rule 1: a task runs where its storage is. One name or path is one set of files.
//
// A source's *current copy* is the one that a replica last wrote to, or that a command had to adopt. Global
// services and foreign containers use each host's own copy, so what they write is only data that may be adopted.

import type { Machine, OpenMount, Workload } from "./machine.ts";
import { isWithin, overlap, rowsIn } from "./storage.ts";

interface Current {
  machine: Machine;
  /** The last row. Any copy that has it is complete. */
  row: string;
  readonly writers: Set<OpenMount>;
}

export class CurrentCopies {
  readonly #machines: readonly Machine[];
  readonly #current = new Map<string, Current>();
  /** The directories that a move, a release or `--abandon-data` has superseded. */
  readonly #old = new Set<string>();

  constructor(machines: readonly Machine[]) {
    this.#machines = machines;
  }

  holderOf(source: string): Machine | undefined {
    return this.#current.get(source)?.machine;
  }

  /** Returns the sources that have a current copy and overlap `source`. */
  overlapping(source: string): readonly string[] {
    return [...this.#current.keys()].filter((one) => overlap(one, source));
  }

  isOld(machine: Machine, source: string): boolean {
    return this.#old.has(machine.directoryOf(source));
  }

  hasOldCopy(source: string): boolean {
    return this.#machines.some((machine) => this.isOld(machine, source));
  }

  /** Returns the hosts with rows in `source` that the operator hasn't given up. */
  withData(source: string): readonly Machine[] {
    return this.#machines.filter(
      (machine) =>
        machine.hasData(source) &&
        !this.#old.values().some((old) => overlap(old, machine.directoryOf(source))),
    );
  }

  /** Returns a violation if a container doesn't see the current files of all that it mounts. */
  checkStart(machine: Machine, name: string, mounts: readonly OpenMount[]): string | undefined {
    for (const [source, { machine: holder, row }] of this.#current)
      if (mounts.some((mount) => isWithin(source, mount.source)) && !machine.rowsOf(source).includes(row))
        return `${name} starts without the files of ${source}, which are on ${holder.name}`;
    return undefined;
  }

  /** Makes the copies that a starting replica writes to the current ones. */
  started(machine: Machine, { mounts }: Workload): void {
    for (const mount of mounts.filter(({ source, isWritable }) => isWritable && source !== "")) {
      const { writers = new Set<OpenMount>() } = this.#current.get(mount.source) ?? {};
      this.#current.set(mount.source, { machine, row: "", writers: writers.add(mount) });
      this.#old.delete(mount.directory);
    }
  }

  wrote(mount: OpenMount, row: string): void {
    const current = this.#current.get(mount.source);
    if (current?.writers.has(mount)) current.row = row;
  }

  /** Makes a host's copy the current one, unless it is empty. */
  adopt(source: string, machine: Machine): void {
    const row = rowsIn(machine.directoryOf(source)).at(-1) ?? machine.rowsOf(source).at(-1);
    this.#old.delete(machine.directoryOf(source));
    if (row !== undefined) this.#current.set(source, { machine, row, writers: new Set() });
  }

  giveUp(source: string, machine: Machine): void {
    this.#old.add(machine.directoryOf(source));
    if (this.holderOf(source) === machine) this.#current.delete(source);
  }

  /** Lets replicas use any copy of a source, or a new one. */
  forget(source: string): void {
    this.#current.delete(source);
  }

  /** Forgets the copies that were adopted, but that no replica has written to. */
  forgetAdoptions(): void {
    for (const [source, { writers }] of this.#current) if (writers.size === 0) this.#current.delete(source);
  }

  moved(volume: string, from: Machine, to: Machine): void {
    const current = this.#current.get(volume);
    if (current?.machine === from) current.machine = to;
    else this.adopt(volume, to);
    this.#old.add(from.directoryOf(volume));
    this.#old.delete(to.directoryOf(volume));
  }

  deleted(volume: string, machine: Machine): void {
    this.giveUp(volume, machine);
    this.#old.delete(machine.directoryOf(volume));
  }
}

/** Returns a violation if two containers that share storage, one of them as a writer, are on different hosts. */
export function checkSameFiles(running: readonly (readonly [Machine, Workload])[]): string | undefined {
  for (const [machine, writer] of running)
    for (const { source } of writer.mounts.filter(({ isWritable }) => isWritable))
      for (const [elsewhere, other] of running.filter(([one]) => one !== machine))
        if (other.mounts.some((mount) => overlap(mount.source, source)))
          return `${writer.name} writes to ${source} on ${machine.name}, but ${other.name} is on ${elsewhere.name}`;
  return undefined;
}
