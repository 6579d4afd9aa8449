import { deepEqual, type ErrorCode, isWeftError } from "../../../core/index.ts";
import { egressMtuOf, type HostChange } from "../../../linux/facts/index.ts";
import { hostNetns, type Identity, linkIdentity } from "../../../linux/kernel/index.ts";
import type { Drift, SyncResult } from "../../../linux/reconciler/index.ts";
import type { RecoveryContext } from "../context/context.ts";
import type { ControllerEvent } from "../context/events.ts";
import { changedNetworks, stageChangedFacts } from "../host-facts/changed-facts.ts";
import { takenPortsOf } from "../plans/ports/taken-ports.ts";
import { reopenAddresses } from "../policies/lookups.ts";
import { describeDrifts, describeObject } from "./drift.ts";
import { hostLock, resume } from "./interrupted-removals.ts";
import { detectFirewalls, haveBridgesChanged } from "./other-firewalls.ts";
import { reclaimLostPorts } from "./port-recovery.ts";

/** Debounce delay before a repair, since external changes usually come in bursts. */
const initialDelayMs = 50;
/** Maximum backoff for firewall repairs. Short, because sandboxes aren't isolated without rules. */
const maxRulesDelayMs = 500;
/** Maximum backoff for link repairs. Long, because root in a sandbox can keep deleting its links. */
const maxLinksDelayMs = 10_000;
/** Maximum backoff for retrying a removal after a plugin was unavailable. */
const maxRemovalsDelayMs = 300_000;
/** Maximum backoff for retrying a removal that failed on a full disk. */
const maxFullDiskDelayMs = 5000;
/** Maximum polling interval for reclaiming a port. The kernel doesn't signal when a port is freed. */
const maxPortsDelayMs = 2000;
/** Back off for at least this multiple of the last repair's duration, which can be several seconds. */
const minDelayFactor = 4;
/** The backoff resets after this long without a repair. */
const resetDelayAfterMs = 30_000;

/** Error codes indicating that a plugin may have caused a removal to fail. */
const pluginFailures: ReadonlySet<ErrorCode> = new Set([
  "PLUGIN_UNREACHABLE",
  "DRIVER_NOT_FOUND",
  "INVALID_CONFIG",
  "INVALID_DRIVER_RESPONSE",
  "TEARDOWN",
]);

export interface RepairCounters {
  /** The number of repair passes that fixed something. */
  readonly repairs: number;
  readonly repairedObjects: number;
  /** How often something was left unrepaired, or a published port was lost. */
  readonly failures: number;
}

/**
 * Repairs weft's objects when another process modifies them, and adapts to newly installed firewalls. It is
 * event-driven and only polls to retry failures. If another process keeps undoing the repairs, it backs off.
 * Rules and links back off independently, so a conflict over one does not delay the other.
 */
export class SelfRepair {
  readonly #context: RecoveryContext;
  readonly #stopped = new AbortController();
  readonly #rules: RepairLoop;
  readonly #uplinks: RepairLoop;
  readonly #links: RepairLoop;
  readonly #removals: RepairLoop;
  readonly #removalsOnFullDisk: RepairLoop;
  readonly #ports: RepairLoop;
  /** The process that last modified nftables rules. Cleared once reported. */
  #lastProcess: string | undefined;
  /** The uplinks' MTUs at the last check. */
  #egressMtus: readonly (number | undefined)[] = [];
  #repairs = 0;
  #repairedObjects = 0;
  #failures = 0;

  constructor(context: RecoveryContext) {
    this.#context = context;
    const { signal } = this.#stopped;
    this.#rules = new RepairLoop(context, signal, maxRulesDelayMs, () => this.#repairRules());
    this.#uplinks = new RepairLoop(context, signal, maxRulesDelayMs, () => this.#checkUplinks());
    this.#links = new RepairLoop(context, signal, maxLinksDelayMs, () => this.#repairLinks());
    this.#removals = new RepairLoop(context, signal, maxRemovalsDelayMs, () => this.#retryRemovals());
    this.#removalsOnFullDisk = new RepairLoop(context, signal, maxFullDiskDelayMs, () =>
      this.#retryRemovals(),
    );
    this.#ports = new RepairLoop(context, signal, maxPortsDelayMs, () => this.#reclaimPorts());
  }

  get counters(): RepairCounters {
    return { repairs: this.#repairs, repairedObjects: this.#repairedObjects, failures: this.#failures };
  }

  /** Starts the repair loops, which handle any queued changes. Call after the host is restored. */
  start(): void {
    this.#rules.start();
    this.#uplinks.start();
    this.#links.start();
    this.#removals.start();
    this.#removalsOnFullDisk.start();
    this.#ports.start();
  }

  /** Schedules a retry for a lost port, or for a removal that failed due to a plugin or a full disk. */
  onEvent(event: ControllerEvent): void {
    if (event.event === "port-lost" || event.event === "repair-failed") this.#failures++;
    if (event.event === "port-lost") this.#ports.schedule();
    if (event.event !== "removal-failed" || !isWeftError(event.error)) return;
    if (event.error.code === "DISK_FULL") this.#removalsOnFullDisk.schedule();
    if (pluginFailures.has(event.error.code)) this.#removals.schedule();
  }

  onHostChange(change: HostChange): void {
    switch (change.change) {
      case "rules":
        this.#lastProcess = change.program;
        if (change.ours || change.chains) this.#rules.schedule();
        break;
      case "links":
      case "forwarding":
        this.#links.schedule();
        break;
      case "other links":
        this.#uplinks.schedule();
        if (change.links.some((name) => this.#isWanted(linkIdentity(hostNetns, name))))
          this.#links.schedule();
        break;
      case "entries":
        if (change.entries.some((entry) => this.#isWanted(entry))) this.#links.schedule();
        break;
      case "unknown":
        this.#rules.schedule();
        this.#links.schedule();
        break;
      case "ended":
        this.#context.events.emit({
          event: "follow-failed",
          what: "host changes",
          error: change.error,
        });
    }
  }

  #isWanted(identity: Identity): boolean {
    return this.#context.reconciler.desired.get(identity) !== undefined;
  }

  stop(): void {
    this.#stopped.abort();
  }

  /**
   * Detects other firewalls again, then repairs weft's tables and the accept rules that weft adds to those
   * firewalls' chains.
   */
  async #repairRules(): Promise<boolean> {
    detectFirewalls(this.#context);
    await this.#context.replan({ firewalls: true });
    const { repaired, failures } = await this.#context.reconciler.syncRules();
    if (repaired.length > 0) await reopenAddresses(this.#context); // new tables are empty
    const by = this.#lastProcess;
    this.#lastProcess = undefined;
    return this.#report(repaired, failures, by);
  }

  /**
   * Repairs the rules if the host's bridges have changed, and the links if the uplinks' MTU has. Other link changes
   * are ignored, because container engines add a link for every container.
   */
  async #checkUplinks(): Promise<boolean> {
    if (haveBridgesChanged(this.#context)) this.#rules.schedule();
    const mtus = ([4, 6] as const).map((family) => egressMtuOf(this.#context.facts.egressRoute(family)));
    if (!deepEqual(mtus, this.#egressMtus) && changedNetworks(this.#context).length > 0)
      this.#links.schedule();
    this.#egressMtus = mtus;
    return false;
  }

  /** Repairs all objects, if there is any drift. */
  async #repairLinks(): Promise<boolean> {
    const { reconciler, locks } = this.#context;
    await stageChangedFacts(this.#context);
    const drifts = await reconciler.drift();
    if (drifts.length === 0) return false;
    const { failures, unrepaired } = await locks.run(hostLock, () => resume(this.#context));
    if (unrepaired.length > 0) this.#failures++;
    const notRepaired = new Set([...failures.map(({ step }) => step.identity), ...unrepaired]);
    const repaired = drifts.filter(({ identity }) => !notRepaired.has(identity));
    return this.#report(repaired, failures);
  }

  /** Resumes interrupted removals. Returns true if any failed again. */
  async #retryRemovals(): Promise<boolean> {
    const { background, locks } = this.#context;
    await background.current(); // running removals cannot be resumed
    const { pending } = await locks.run(hostLock, () => resume(this.#context));
    for (const key of pending) await background.settled(key);
    return pending.some((key) => background.failureOf(key) !== undefined);
  }

  /** Reclaims lost ports that have become free. Returns true if any are still taken. */
  async #reclaimPorts(): Promise<boolean> {
    const { lostPorts, locks } = this.#context;
    await locks.run(hostLock, () => reclaimLostPorts(this.#context));
    const anyTaken = [...lostPorts.keys()].some((owner) => takenPortsOf(lostPorts, owner).length > 0);
    if (anyTaken) this.#ports.schedule();
    return anyTaken;
  }

  /** Reports a repair as events. Returns whether anything had to be repaired. */
  #report(repaired: readonly Drift[], failures: SyncResult["failures"], by?: string): boolean {
    const { events } = this.#context;
    if (repaired.length > 0) {
      this.#repairs++;
      this.#repairedObjects += repaired.length;
      events.emit({ event: "repaired", by, what: describeDrifts(this.#context, repaired) });
    }
    for (const { step, error } of failures)
      events.emit({
        event: "repair-failed",
        what: describeObject(this.#context, step.identity, step.object),
        error,
      });
    return repaired.length + failures.length > 0;
  }
}

/** Runs a repair after a delay, backing off each time there was something to fix. */
class RepairLoop {
  readonly #context: RecoveryContext;
  readonly #stopped: AbortSignal;
  readonly #maxDelayMs: number;
  /** Returns whether anything had to be repaired. */
  readonly #repair: () => Promise<boolean>;
  #started = false;
  #scheduled = false;
  #running = false;
  #delayMs = initialDelayMs;
  #lastRepair = Number.NEGATIVE_INFINITY;

  constructor(
    context: RecoveryContext,
    stopped: AbortSignal,
    maxDelayMs: number,
    repair: () => Promise<boolean>,
  ) {
    this.#context = context;
    this.#stopped = stopped;
    this.#maxDelayMs = maxDelayMs;
    this.#repair = repair;
  }

  start(): void {
    this.#started = true;
    this.#runIfScheduled();
  }

  schedule(): void {
    this.#scheduled = true;
    this.#runIfScheduled();
  }

  #runIfScheduled(): void {
    if (!this.#started || !this.#scheduled || this.#running || this.#stopped.aborted) return;
    this.#running = true;
    void this.#run().finally(() => {
      this.#running = false;
      this.#runIfScheduled();
    });
  }

  async #run(): Promise<void> {
    const { clock, operations, events } = this.#context;
    if (clock.monotonic() - this.#lastRepair > resetDelayAfterMs) this.#delayMs = initialDelayMs;
    try {
      await clock.sleep(this.#delayMs, this.#stopped);
      this.#scheduled = false;
      const start = clock.monotonic();
      if (await operations.run(this.#repair)) this.#increaseDelay(clock.monotonic() - start);
    } catch (error) {
      // The controller is closed. The host will be repaired at the next startup.
      if (this.#stopped.aborted || isWeftError(error, "CONTROLLER_CLOSED")) return;
      events.emit({ event: "follow-failed", what: "host changes", error });
      this.#scheduled = true;
      this.#increaseDelay();
    }
  }

  #increaseDelay(tookMs = 0): void {
    this.#lastRepair = this.#context.clock.monotonic();
    this.#delayMs = Math.min(Math.max(this.#delayMs * 2, tookMs * minDelayFactor), this.#maxDelayMs);
  }
}
