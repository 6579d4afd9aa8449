// Knows which connections each container on this host is failing to open.
//
// Watching destinations has a small cost per connection, so most of the time the monitor only reads each
// namespace's TCP counters. It watches a container while those show failures, while someone traces it, and during
// its first seconds, because many applications try only once and then exit. The DNS server logs failed lookups.

import { setImmediate } from "node:timers/promises";
import {
  addressPart,
  type Clock,
  type Id,
  type IpAddress,
  type Jobs,
  setNewest,
  systemCodeOf,
} from "../../core/index.ts";
import { isKernelError, listTcpSockets, minEphemeralPort } from "../../linux/kernel/index.ts";
import { awaitsNetns, type Controller, type SandboxRecord } from "../../network/cnm/index.ts";
import type { Lookups } from "../../network/dns/index.ts";
import { withDenials } from "./attempt-view.ts";
import {
  currentMs,
  type Dialed,
  type FailedAttempt,
  failedAttempts,
  isPersistent,
  retentionMs,
  withHandshakes,
} from "./dial-log.ts";
import { isOverdue, overdueMs } from "./overdue.ts";
import { type Destination, SynCounters } from "./syn-counters.ts";
import { failedBetween, readTcpTotals, type TcpTotals } from "./tcp-totals.ts";

/** The monitor's access to the kernel, which tests replace. */
export interface AttemptKernel {
  readonly readTotals: typeof readTcpTotals;
  readonly countSyns: (netns: string) => Pick<SynCounters, "read" | "ignore" | "close">;
  readonly listSockets: (netns: string) => ReturnType<typeof listTcpSockets>;
}

const linux: AttemptKernel = {
  readTotals: readTcpTotals,
  countSyns: (netns) => new SynCounters(netns),
  listSockets: (netns) => listTcpSockets(netns, {}),
};

export interface AttemptMonitorDeps {
  readonly controller: Pick<
    Controller,
    "sandboxes" | "sandbox" | "watchSandboxes" | "lookups" | "services" | "activeBackends" | "policies"
  >;
  readonly clock: Clock;
  readonly jobs: Jobs;
  readonly kernel?: AttemptKernel;
}

/** What a container has failed to reach. Durations are in ms. */
export interface ContainerAttempts {
  readonly sandbox: Id;
  readonly container: string;
  /** How long ago the container or the daemon started. */
  readonly ageMs: number;
  readonly failed: readonly FailedAttempt[];
  /** Recent attempts that failed before their destinations were watched. */
  readonly unattributed?: { readonly count: number; readonly sinceMs: number } | undefined;
}

/** A container that stopped `sinceMs` ago. */
interface StoppedContainer extends Pick<ContainerAttempts, "container" | "failed"> {
  readonly sinceMs: number;
  readonly memberships: readonly Membership[];
}

const pollMs = 10_000;
/** How long a new container is watched. */
const startupWatchMs = 15_000;
/** How long a resolver may take to get through its search domains. A newer failed lookup may still succeed. */
const searchMs = 1000;
/**
 * Containers polled before other work gets a turn, stopped containers whose failures are kept, destinations
 * reported per container, so that a scan can't crowd out other containers, and the times of probes that are kept.
 */
const limits = { batch: 50, stopped: 64, reported: 10, probes: 64 } as const;
const noLookups: Lookups = { failed: [], names: new Map() };

/** One container. Times are monotonic, in ms. */
interface Observed {
  readonly id: Id;
  readonly netns: string;
  readonly startedAt: number;
  name: string;
  /** Copied, because the endpoints are gone by the time that the container has stopped. */
  memberships: readonly Membership[];
  totals: TcpTotals | undefined;
  watch: { readonly counters: ReturnType<AttemptKernel["countSyns"]>; until: number } | undefined;
  log: readonly Dialed[];
  unattributed: { readonly count: number; readonly at: number } | undefined;
  probedAt: readonly number[];
}

/** A container's place on a network. */
interface Membership {
  readonly network: Id;
  readonly addresses: readonly IpAddress[];
}

/** A container that has left its networks. */
interface Stopped extends Pick<Observed, "name" | "memberships"> {
  readonly at: number;
  readonly failed: Promise<readonly FailedAttempt[]>;
}

export class AttemptMonitor {
  readonly #deps: AttemptMonitorDeps;
  readonly #kernel: AttemptKernel;
  readonly #running = new Map<Id, Observed>();
  readonly #stopped = new Map<Id, Stopped>();

  constructor(deps: AttemptMonitorDeps) {
    this.#deps = deps;
    this.#kernel = deps.kernel ?? linux;
  }

  /** Observes all containers until the job group stops. */
  start(): void {
    const { controller, jobs } = this.#deps;
    for (const sandbox of controller.sandboxes()) this.#add(sandbox.info());
    const unsubscribe = controller.watchSandboxes((record) => this.#onChange(record));
    jobs.signal.addEventListener("abort", () => {
      unsubscribe();
      for (const one of this.#running.values()) this.#stopWatching(one);
      this.#running.clear();
    });
    void jobs.add("failed connections").repeat({ delayMs: pollMs }, async () => {
      const running = [...this.#running.values()];
      // A container that is waiting for a name will try to connect next, so it stays watched.
      const lookups = running.some(({ watch }) => watch) ? await this.#lookups([]) : undefined;
      for (const [at, one] of running.entries()) {
        if (at % limits.batch === limits.batch - 1) await setImmediate();
        const isWaiting =
          one.watch && lookups?.get(one.id)?.failed.some(({ sinceLastMs }) => sinceLastMs < pollMs);
        if (this.#running.get(one.id) === one) this.#poll(one, isWaiting ? startupWatchMs : 0);
      }
    });
  }

  /** Returns the running containers' persistent failures (see dial-log.ts), as of the last poll. */
  async failing(): Promise<readonly ContainerAttempts[]> {
    const failing = [...this.#running.values()].filter(({ log }) => log.some(({ failure }) => failure));
    const lookups = await this.#lookups(failing.map(({ id }) => id));
    if (failing.length + lookups.size === 0) return [];
    const sandboxes = this.#deps.controller.sandboxes();
    return [...this.#running.values()]
      .filter((one) => lookups.has(one.id) || failing.includes(one))
      .map((one) => {
        const endpoints = sandboxes.find(({ id }) => id === one.id)?.endpoints() ?? [];
        const isStarting = endpoints.some((endpoint) => endpoint.record().join?.backend?.isStarting);
        return this.#attemptsOf(one, lookups.get(one.id), (attempt, ageMs) =>
          isPersistent(attempt, { ageMs, isStarting }),
        );
      })
      .filter(({ failed }) => failed.length > 0);
  }

  /**
   * Returns a container's current failures, and watches its destinations from now on. Returns undefined if it has
   * no network namespace of its own.
   */
  async inspect(sandbox: Id): Promise<ContainerAttempts | undefined> {
    const one = this.#running.get(sandbox);
    if (one === undefined) return undefined;
    this.#poll(one, retentionMs);
    let lookups = (await this.#lookups([sandbox])).get(sandbox);
    const waitMs = Math.max(0, ...(lookups?.failed ?? []).map(({ sinceFirstMs }) => searchMs - sinceFirstMs));
    if (waitMs > 0) {
      await this.#deps.clock.sleep(waitMs);
      lookups = (await this.#lookups([sandbox])).get(sandbox);
    }
    return this.#attemptsOf(one, lookups);
  }

  /** Returns the containers that stopped most recently, newest first, with what they were failing to reach. */
  stopped(): Promise<readonly StoppedContainer[]> {
    const now = this.#deps.clock.monotonic();
    const describe = async ({ name, memberships, at, failed }: Stopped) => {
      const sinceMs = now - at;
      const attempts = (sinceMs < retentionMs ? await failed : []).map((attempt) => ({
        ...attempt,
        sinceFirstMs: attempt.sinceFirstMs + sinceMs,
        sinceLastMs: attempt.sinceLastMs + sinceMs,
      }));
      return { container: name, memberships, sinceMs, failed: attempts };
    };
    return Promise.all([...this.#stopped.values()].reverse().map(describe));
  }

  /**
   * Returns the servers that a container has connected or sent data to in the last `withinMs`, and those that have
   * owed it a response for seconds.
   */
  recentPeers(sandbox: Id, withinMs: number): readonly (Destination & { readonly awaitedMs?: number })[] {
    const one = this.#running.get(sandbox);
    if (one === undefined) return [];
    const since = this.#deps.clock.monotonic() - withinMs;
    const pooled = this.#kernel
      .listSockets(one.netns)
      .filter(({ sent, port }) => sent > 0 && port >= minEphemeralPort)
      .flatMap((socket) => {
        const { peer: address, peerPort: port, sinceSentMs } = socket;
        if (isOverdue(socket) && withinMs > overdueMs) return { address, port, awaitedMs: sinceSentMs };
        return sinceSentMs < withinMs ? { address, port } : [];
      });
    return [...one.log.filter(({ acceptedAt = since }) => acceptedAt > since), ...pooled];
  }

  /** Keeps the probes that are about to leave from `ports` from counting as the container's attempts. */
  ignoreProbes(sandbox: Id, ports: readonly number[]): void {
    const one = this.#running.get(sandbox);
    if (one === undefined) return;
    if (one.watch === undefined) this.#poll(one, retentionMs);
    this.#guard(one, () => one.watch?.counters.ignore(ports));
    one.probedAt = [...one.probedAt, this.#deps.clock.monotonic()].slice(-limits.probes);
  }

  /** Returns how long ago each of the latest probes left a container, in ms. */
  sinceProbes(sandbox: Id): number[] {
    return this.#running.get(sandbox)?.probedAt.map((at) => this.#deps.clock.monotonic() - at) ?? [];
  }

  #add(record: SandboxRecord): Observed | undefined {
    if (record.state !== "ready" || record.hostNetns || awaitsNetns(record)) return undefined;
    const one: Observed = {
      id: record.id,
      name: record.containerId,
      memberships: this.#membershipsOf(record.id),
      netns: this.#deps.controller.sandbox(record.id).key,
      startedAt: this.#deps.clock.monotonic(),
      totals: undefined,
      watch: undefined,
      log: [],
      unattributed: undefined,
      probedAt: [],
    };
    this.#running.set(one.id, one);
    return one;
  }

  #onChange(record: SandboxRecord): void {
    const known = this.#running.get(record.id);
    if (known === undefined) {
      const added = this.#add(record);
      if (added !== undefined) this.#guard(added, () => this.#watch(added, startupWatchMs));
      return;
    }
    known.name = record.containerId; // an engine reports the name after the start
    if (record.state !== "deleting") {
      const memberships = this.#membershipsOf(known.id);
      if (memberships.length > 0) known.memberships = memberships; // an engine disconnects a container as it stops
      return;
    }
    this.#guard(known, () => this.#readDestinations(known));
    this.#stopWatching(known);
    this.#running.delete(known.id);
    const at = this.#deps.clock.monotonic();
    const failed = this.#lookups([known.id]).then((all) =>
      failedAttempts(known.log, all.get(known.id) ?? noLookups, at).slice(0, limits.reported),
    );
    setNewest(
      this.#stopped,
      known.id,
      { name: known.name, memberships: known.memberships, at, failed },
      limits.stopped,
    );
  }

  #membershipsOf(sandbox: Id): readonly Membership[] {
    return this.#deps.controller
      .sandbox(sandbox)
      .endpoints()
      .map((endpoint) => ({
        network: endpoint.networkId,
        addresses: endpoint.record().addresses.map(({ address }) => addressPart(address)),
      }));
  }

  /** Takes one reading, and starts or stops watching. `watchMs` asks for a watch even without failures. */
  #poll(one: Observed, watchMs = 0): void {
    this.#guard(one, () => {
      const now = this.#deps.clock.monotonic();
      const before = one.totals;
      const totals = this.#kernel.readTotals(one.netns, before);
      one.totals = totals;
      if (one.watch !== undefined) {
        this.#readDestinations(one);
        if (watchMs > 0) this.#watch(one, watchMs);
        if (now >= one.watch.until && !one.log.some(({ failure }) => failure)) this.#stopWatching(one);
        return;
      }
      const failures = before ? failedBetween(before, totals) : 0;
      const hasRetransmitted = before !== undefined && totals.retransmittedSyns > before.retransmittedSyns;
      if (failures === 0 && !hasRetransmitted && watchMs === 0) return;
      if (failures > 0) one.unattributed = { count: failures, at: now };
      this.#watch(one, retentionMs);
      // A connection that is already hanging may not retransmit for a minute.
      const hanging = this.#kernel
        .listSockets(one.netns)
        .filter(({ isConnecting, timeouts }) => isConnecting && timeouts > 0)
        .map(({ peer, peerPort, timeouts }) => ({
          address: peer,
          port: peerPort,
          sent: timeouts + 1,
          accepted: 0,
          refused: 0,
        }));
      one.log = withHandshakes(one.log, hanging, now);
      if (hanging.length > 0) one.unattributed = undefined;
    });
  }

  #watch(one: Observed, durationMs: number): void {
    const until = this.#deps.clock.monotonic() + durationMs;
    one.watch ??= { counters: this.#kernel.countSyns(one.netns), until };
    one.watch.until = Math.max(one.watch.until, until);
  }

  #readDestinations(one: Observed): void {
    if (one.watch === undefined) return;
    one.log = withHandshakes(one.log, one.watch.counters.read(), this.#deps.clock.monotonic());
    if (one.log.some(({ failure }) => failure)) one.unattributed = undefined; // most likely the same failure
  }

  #stopWatching(one: Observed): void {
    void one.watch?.counters.close();
    one.watch = undefined;
  }

  /** A namespace can vanish at any time, and a privileged container can break the table. The next poll starts over. */
  #guard(one: Observed, work: () => void): void {
    try {
      work();
    } catch (error) {
      if (!isKernelError(error) && systemCodeOf(error) === undefined) throw error;
      this.#stopWatching(one);
    }
  }

  #lookups(wanted: readonly Id[]): Promise<ReadonlyMap<Id, Lookups>> {
    return this.#deps.controller.lookups(wanted).catch(() => new Map()); // a restarting resolver has no log
  }

  #attemptsOf(
    one: Observed,
    { failed, names } = noLookups,
    isWanted: (attempt: FailedAttempt, ageMs: number) => boolean = () => true,
  ): ContainerAttempts {
    const { controller, clock } = this.#deps;
    const now = clock.monotonic();
    const ageMs = now - one.startedAt;
    const settled = failed.filter(({ sinceFirstMs }) => sinceFirstMs >= searchMs);
    const wanted = failedAttempts(one.log, { failed: settled, names }, now)
      .filter((attempt) => isWanted(attempt, ageMs))
      .slice(0, limits.reported);
    const { count = 0, at = Number.NEGATIVE_INFINITY } = one.unattributed ?? {};
    return {
      sandbox: one.id,
      container: one.name,
      ageMs,
      failed: withDenials(controller, one.id, wanted),
      unattributed: now - at < currentMs ? { count, sinceMs: now - at } : undefined,
    };
  }
}
