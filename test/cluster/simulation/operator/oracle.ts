import assert from "node:assert/strict";
import { isGlobal, type ServiceSpec } from "../../../../src/api/index.ts";
import { CurrentCopies, checkSameFiles } from "./current-copies.ts";
import { isAbandonedBy, isMounted, type Kept, KeptData, leavesBehind } from "./kept-data.ts";
import type { Machine, MachineObserver, OpenMount, Workload } from "./machine.ts";
import { consentNeeded, SecondCopies } from "./second-copies.ts";
import {
  anonymousTargets,
  applied,
  type Change,
  groupOf,
  mayRunOn,
  namedMounts,
  writableMounts,
} from "./specs.ts";
import { isAnonymous, isPath, overlap } from "./storage.ts";

/**
 * Judges what happens on the hosts by what the operator asked for. It never reads the managers' storage records
 * or tasks, so a mistake in those can't hide a loss.
 */
export class Oracle implements MachineObserver {
  readonly machines: readonly Machine[];
  readonly copies: CurrentCopies;
  readonly kept = new KeptData();
  /** Every spec that a service has had, oldest first. */
  readonly history: ServiceSpec[] = [];
  /** Data that the operator has given up. Restoring a backup may undo that. */
  readonly givenUp: Kept[] = [];
  wasRestored = false;
  readonly #secondCopies = new SecondCopies();
  readonly #statedReplicas = new Map<string, number>();
  #services: readonly ServiceSpec[] = [];
  /** The data that existed when the current command began. */
  #keptBefore: readonly Kept[] = [];
  /** The directory that a running `volume rm` has permission to delete. */
  #doomed: string | undefined;
  /** Kept for {@link check}, because weft would handle an error that is thrown into the executor. */
  #violation: string | undefined;

  constructor(machines: readonly Machine[]) {
    this.machines = machines;
    this.copies = new CurrentCopies(machines);
  }

  get services(): readonly ServiceSpec[] {
    return this.#services;
  }

  get running(): readonly Workload[] {
    return this.machines.flatMap(({ running }) => running);
  }

  /** Throws the first violation so far. */
  check(): void {
    if (this.#violation !== undefined) throw new Error(this.#violation);
  }

  starting(machine: Machine, workload: Workload): void {
    if (workload.kind === "foreign") return; // weft can't prevent these
    this.#report("second copy", this.#secondCopies.check(workload, machine.running));
    const spec = this.#specOf(workload);
    if (!isGlobal(spec)) {
      const storage = workload.mounts.filter((mount) => mount.isWritable || this.isStorage(mount.source));
      this.#report("split storage", this.copies.checkStart(machine, workload.name, storage));
    }
    if (workload.kind !== "task") return;
    this.#report("anonymous volume", this.kept.checkStart(machine, workload));
    this.kept.started(machine, spec, workload);
    if (!isGlobal(spec)) this.copies.started(machine, workload);
  }

  /** Returns the names of the anonymous volumes that a service has written to, and still has a path for. */
  anonymousOf(spec: ServiceSpec): readonly string[] {
    const targets = anonymousTargets(spec);
    const sources = [...this.kept.all, ...this.givenUp]
      .filter(({ service, mount }) => service === spec.Name && targets.includes(mount.target))
      .map(({ mount }) => mount.source);
    return [...new Set(sources)].filter(isAnonymous);
  }

  /** A path that no replica writes to is not storage. A service without replicas counts once it has written there. */
  isStorage(source: string): boolean {
    const hasWritten = ({ Name }: ServiceSpec) =>
      this.kept.all.some(({ service, mount }) => service === Name && overlap(mount.source, source));
    const written = this.#services
      .filter((spec) => !isGlobal(spec) && (spec.Replicas > 0 || hasWritten(spec)))
      .flatMap(writableMounts);
    return !isPath(source) || written.some((mount) => overlap(mount.source, source));
  }

  wrote(mount: OpenMount, row: string): void {
    this.copies.wrote(mount, row);
    this.kept.wrote(mount, row);
  }

  deleting(machine: Machine, volume: string): void {
    const isHere = (kept: Kept) =>
      kept.mount.source === volume &&
      (kept.slot > 0 ? this.copies.holderOf(volume) : kept.machine) === machine;
    // A global service's data lasts as long as the service.
    const owner = this.kept.all.find(
      (kept) => isHere(kept) && (kept.slot > 0 || isMounted(kept, this.#services)),
    );
    if (owner !== undefined && this.#doomed !== machine.directoryOf(volume))
      this.#report("deleted data", `${volume} on ${machine.name} was the current copy for ${owner.service}`);
    this.#giveUp(isHere);
    this.copies.deleted(volume, machine);
  }

  /** Call this before each command, with the services that exist. */
  begin(services: readonly ServiceSpec[]): void {
    this.#setServices(services);
    this.#keptBefore = this.kept.all;
  }

  /** Judges and records a change that weft has accepted. Call this before any time passes. */
  accepted(change: Change): void {
    const before = this.#services;
    this.#report(
      "no consent",
      consentNeeded(change, before, this.#statedReplicas).find(({ isCertain }) => isCertain)?.text,
    );
    if (change.kind === "file") this.#recordFile(change.specs);
    this.#setServices(applied(change, before));

    if (!change.isForced) this.kept.renamed(change, before);
    const left = this.#keptBefore.find((kept) => leavesBehind(change, before, kept));
    if (left !== undefined && !change.isForced)
      this.#report("abandoned data", `${left.service} loses its rows at ${left.mount.target}`);
    const abandoned = this.kept.all.filter(
      (kept) => change.isForced && isAbandonedBy(change, this.#services, kept),
    );
    this.#giveUp((kept) => abandoned.includes(kept));
    for (const { mount } of abandoned) if (isAnonymous(mount.source)) this.copies.forget(mount.source);
    for (const spec of change.specs.filter((one) => !isGlobal(one))) this.#place(spec, change.isForced);
  }

  /** Call this when all services have converged. */
  converged(services: readonly ServiceSpec[]): void {
    this.#setServices(services);
    this.#secondCopies.converged(services);
    const replicas = this.machines.flatMap((machine) =>
      machine.running.filter(({ slot }) => slot > 0).map((workload) => [machine, workload] as const),
    );
    this.#report("split storage", checkSameFiles(replicas));
    this.check();
  }

  /** Records that the services are about to return to a backup's. */
  restoring(services: readonly ServiceSpec[]): void {
    this.wasRestored = true;
    this.#setServices(services);
    this.copies.forgetAdoptions();
  }

  /** Records `volume release`, which gives up the copy on `from`, and all others if the operator chose one. */
  released(volume: string, from: Machine, to: Machine | undefined): void {
    const holder = this.copies.holderOf(volume);
    for (const machine of to === undefined ? [from] : this.machines.filter((one) => one !== to))
      if (machine.volumes.includes(volume)) this.copies.giveUp(volume, machine);
    if (this.copies.holderOf(volume) !== holder) this.#giveUp(({ mount }) => mount.source === volume);
    if (to !== undefined && to !== holder) this.copies.adopt(volume, to);
  }

  /** Allows `remove` to delete one copy of a volume, even the current one. */
  async allowingDeletion(machine: Machine, volume: string, remove: () => Promise<void>): Promise<void> {
    this.#doomed = machine.directoryOf(volume);
    await remove().finally(() => {
      this.#doomed = undefined;
    });
  }

  /** Works out which data a service's tasks must find, and which the operator has given up. */
  #place(spec: ServiceSpec, isForced: boolean): void {
    const { copies } = this;
    const group = groupOf(spec, this.#services);
    const eligible = this.machines.filter(({ name }) => group.every((one) => mayRunOn(one, name)));
    const sources = group.flatMap(namedMounts).map(({ source }) => source);
    if (isForced) {
      const anonymous = group.flatMap((one) => this.anonymousOf(one));
      const held = [...sources.flatMap((source) => copies.overlapping(source)), ...anonymous];
      const holders = new Set(held.map((source) => copies.holderOf(source)));
      // A named volume changes nodes only through `volume move` or `volume release`.
      for (const source of held.filter((one) => isPath(one) || isAnonymous(one))) {
        const holder = copies.holderOf(source);
        if (holder === undefined || (eligible.includes(holder) && holders.size === 1)) continue;
        copies.giveUp(source, holder);
        this.#giveUp(({ mount }) => mount.source === source);
      }
      return;
    }
    if (spec.Replicas === 0) return;
    for (const { source } of namedMounts(spec)) {
      const isWritten = group.flatMap(writableMounts).some((mount) => overlap(mount.source, source));
      const found = copies.withData(source);
      if (!isWritten || found.length === 0 || copies.overlapping(source).length > 0) continue;
      const [only, ...others] = found.filter((machine) => eligible.includes(machine));
      if (only !== undefined && others.length === 0) copies.adopt(source, only);
    }
  }

  #recordFile(specs: readonly ServiceSpec[]): void {
    this.#secondCopies.stated(specs);
    for (const { Name, Replicas } of specs)
      this.#statedReplicas.set(Name, Math.max(Replicas, this.#statedReplicas.get(Name) ?? 0));
  }

  #giveUp(selects: (kept: Kept) => boolean): void {
    this.givenUp.push(...this.kept.all.filter(selects));
    this.kept.forget(selects);
  }

  #setServices(services: readonly ServiceSpec[]): void {
    this.#services = services;
    this.history.push(...services.filter((spec) => !this.history.includes(spec)));
    this.#secondCopies.addOptIns(services);
  }

  #specOf({ service }: Workload): ServiceSpec {
    return this.history.findLast(({ Name }) => Name === service) ?? assert.fail(`no service ${service}`);
  }

  #report(rule: string, violation: string | undefined): void {
    if (violation !== undefined) this.#violation ??= `${rule}: ${violation}`;
  }
}
