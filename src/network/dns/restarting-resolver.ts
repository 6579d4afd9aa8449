import {
  Events,
  type Id,
  messageOf,
  type StartTimer,
  systemTimer,
  type Timer,
  WeftError,
} from "../../core/index.ts";
import type { DnsStats } from "./dns-host.ts";
import { DnsService } from "./dns-service.ts";
import type { Forwarding } from "./forward/upstream-server.ts";
import type { NameRules } from "./name-filter.ts";
import type { Publication } from "./name-table.ts";
import type { ViewConfig } from "./name-view.ts";
import type { ServerFds } from "./server.ts";

/** Test overrides for the dependencies of {@link RestartingResolver}. */
export interface RestartingResolverInit {
  readonly startService?: () => DnsService;
  readonly startTimer?: StartTimer;
  /** Monotonic clock, in ms. */
  readonly now?: () => number;
}

export type ResolverEvent =
  /** The worker thread exited unexpectedly or failed to start. It will be restarted. */
  | { readonly kind: "crashed"; readonly error: WeftError }
  /** DNS for `sandbox` could not be restored after a restart. Retried every 10 s. */
  | { readonly kind: "not-served"; readonly sandbox: Id; readonly error: WeftError };

/** Binds a sandbox's UDP and TCP sockets. Called again after each crash, which closes them. */
export type OpenSockets = () => ServerFds;

/** A caller waiting for the DNS service to restart. */
interface Waiter {
  readonly resolve: (service: DnsService) => void;
  readonly reject: (error: WeftError) => void;
}

/** The restart backoff resets once the service has stayed up this long. */
const stableMs = 60_000;
/** Restart delay after the second consecutive crash. Doubles each time, up to `maxDelayMs`. */
const firstDelayMs = 200;
const maxDelayMs = 10_000;

/**
 * Supervises the host's {@link DnsService}. After a crash, it starts a new instance and restores all names,
 * views, upstreams and sandbox listeners. The first restart is immediate, and repeated crashes back off
 * exponentially.
 *
 * Requests wait while the service is down. A request interrupted by a crash is retried once on the next
 * instance, and fails if that one also crashes or can't start, so callers never wait forever.
 */
export class RestartingResolver {
  readonly events = new Events<ResolverEvent>();
  /** See {@link DnsService.onLookup}. */
  onLookup: DnsService["onLookup"] = async () => {};
  readonly #startService: () => DnsService;
  readonly #startTimer: StartTimer;
  readonly #now: () => number;
  readonly #views = new Map<Id, ViewConfig>();
  readonly #forwardings = new Map<Id, Forwarding>();
  readonly #rules = new Map<Id, NameRules>();
  /** Keyed by network ID, then endpoint ID. */
  readonly #names = new Map<Id, Map<Id, Publication>>();
  readonly #served = new Map<Id, OpenSockets>();
  /** Retry timers for sandboxes whose listeners could not be restored after a restart. */
  readonly #retries = new Map<Id, Timer>();
  /** Undefined between a crash and the next start. */
  #service: DnsService | undefined;
  readonly #waiters: Waiter[] = [];
  #restartTimer: Timer | undefined;
  #startedAt = 0;
  #crashStreak = 0;
  #closed = false;

  /** Starts the service without waiting for it to become ready. */
  constructor(init: RestartingResolverInit = {}) {
    this.#startService = init.startService ?? (() => new DnsService());
    this.#startTimer = init.startTimer ?? systemTimer;
    this.#now = init.now ?? (() => performance.now());
    this.#start();
  }

  /** See {@link DnsService.serve}. Also rejects if `open` throws. */
  async serve(sandbox: Id, open: OpenSockets): Promise<void> {
    await this.#run((service) => service.serve(sandbox, open()));
    this.#served.set(sandbox, open);
  }

  /** See {@link DnsService.stop}. */
  async stop(sandbox: Id): Promise<void> {
    this.#cancelRetry(sandbox);
    this.#served.delete(sandbox);
    this.#views.delete(sandbox);
    this.#forwardings.delete(sandbox);
    const service = this.#current();
    try {
      await service?.stop(sandbox);
    } catch (error) {
      if (this.#closed || service?.isClosed !== true) throw error;
      // The crash already closed the sandbox's sockets.
    }
  }

  /** See {@link DnsService.view}. */
  view(sandbox: Id, config: ViewConfig): void {
    if (config.networks.length === 0 && !config.links?.length) this.#views.delete(sandbox);
    else this.#views.set(sandbox, config);
    this.#current()?.view(sandbox, config);
  }

  /** See {@link DnsService.forward}. */
  forward(sandbox: Id, forwarding: Forwarding): void {
    if (forwarding.servers.length === 0) this.#forwardings.delete(sandbox);
    else this.#forwardings.set(sandbox, forwarding);
    this.#current()?.forward(sandbox, forwarding);
  }

  /** See {@link DnsService.restrict}. */
  restrict(sandbox: Id, rules: NameRules | undefined): void {
    if (rules === undefined) this.#rules.delete(sandbox);
    else this.#rules.set(sandbox, rules);
    this.#current()?.restrict(sandbox, rules);
  }

  /** See {@link DnsService.publish}. */
  publish(network: Id, endpoint: Id, publication: Publication): void {
    const endpoints = this.#names.get(network);
    if (endpoints === undefined) this.#names.set(network, new Map([[endpoint, publication]]));
    else endpoints.set(endpoint, publication);
    this.#current()?.publish(network, endpoint, publication);
  }

  /** See {@link DnsService.withdraw}. */
  withdraw(network: Id, endpoint: Id): void {
    const endpoints = this.#names.get(network);
    endpoints?.delete(endpoint);
    if (endpoints?.size === 0) this.#names.delete(network);
    this.#current()?.withdraw(network, endpoint);
  }

  /** See {@link DnsService.flush}. */
  flush(): Promise<void> {
    return this.#run((service) => service.flush());
  }

  /** See {@link DnsService.stats}. Counters reset on restart. */
  stats(): Promise<DnsStats> {
    return this.#run((service) => service.stats());
  }

  /**
   * Stops the service after it finishes pending requests. Requests waiting for a restart are rejected.
   * Resolves once all file descriptors are closed.
   */
  async close(): Promise<void> {
    this.#closed = true;
    this.#restartTimer?.stop();
    for (const sandbox of [...this.#retries.keys()]) this.#cancelRetry(sandbox);
    for (const { reject } of this.#waiters.splice(0)) reject(closedError());
    await this.#service?.close();
  }

  /** Returns the running service, if any. Throws CONTROLLER_CLOSED after close(). */
  #current(): DnsService | undefined {
    if (this.#closed) throw closedError();
    return this.#service?.isClosed === true ? undefined : this.#service;
  }

  /**
   * Runs `work` on the current service. If the service is down or crashes midway, runs `work` on its
   * replacement.
   */
  async #run<T>(work: (service: DnsService) => Promise<T>): Promise<T> {
    const service = this.#current();
    if (service !== undefined) {
      try {
        return await work(service);
      } catch (error) {
        if (this.#closed || !service.isClosed) throw error;
      }
    }
    return work(this.#current() ?? (await this.#nextService()));
  }

  #nextService(): Promise<DnsService> {
    return new Promise((resolve, reject) => this.#waiters.push({ resolve, reject }));
  }

  /**
   * Starts a service and restores the previous instance's state. Names are loaded before the listeners start,
   * so that clients never get a spurious NXDOMAIN.
   */
  #start(): void {
    this.#startedAt = this.#now();
    const service = this.#startService();
    this.#service = service;
    service.crashes.subscribe((error) => this.#handleCrash(service, error));
    service.ready.catch((error: unknown) => this.#handleCrash(service, error));
    for (const [network, endpoints] of this.#names) {
      for (const [endpoint, publication] of endpoints) service.publish(network, endpoint, publication);
    }
    for (const [sandbox, config] of this.#views) service.view(sandbox, config);
    service.onLookup = (lookup) => this.onLookup(lookup);
    for (const [sandbox, rules] of this.#rules) service.restrict(sandbox, rules);
    for (const [sandbox, forwarding] of this.#forwardings) service.forward(sandbox, forwarding);
    for (const [sandbox, open] of this.#served) void this.#resumeServing(service, sandbox, open);
    for (const { resolve } of this.#waiters.splice(0)) resolve(service);
  }

  /** Restores a sandbox's listeners after a restart. On failure, emits one event and retries every 10 s. */
  async #resumeServing(service: DnsService, sandbox: Id, open: OpenSockets, isFirst = true): Promise<void> {
    try {
      await service.serve(sandbox, open());
    } catch (error) {
      if (service.isClosed || this.#served.get(sandbox) !== open) return; // superseded
      const retry = () => {
        this.#retries.delete(sandbox);
        void this.#resumeServing(service, sandbox, open, false);
      };
      this.#retries.set(sandbox, this.#startTimer(maxDelayMs, retry));
      if (isFirst) this.events.emit({ kind: "not-served", sandbox, error: weftError(error) });
    }
  }

  #cancelRetry(sandbox: Id): void {
    this.#retries.get(sandbox)?.stop();
    this.#retries.delete(sandbox);
  }

  #handleCrash(service: DnsService, error: unknown): void {
    if (this.#service !== service || this.#closed) return;
    this.#service = undefined;
    for (const sandbox of [...this.#retries.keys()]) this.#cancelRetry(sandbox); // the restart restores them
    this.events.emit({ kind: "crashed", error: weftError(error) });
    this.#scheduleRestart();
  }

  #scheduleRestart(): void {
    if (this.#now() - this.#startedAt >= stableMs) this.#crashStreak = 0;
    const crashes = this.#crashStreak++;
    const delayMs = crashes === 0 ? 0 : Math.min(firstDelayMs * 2 ** (crashes - 1), maxDelayMs);
    this.#restartTimer = this.#startTimer(delayMs, () => {
      try {
        this.#start();
      } catch (error) {
        this.#handleFailedStart(error);
      }
    });
  }

  #handleFailedStart(cause: unknown): void {
    const error = weftError(cause);
    for (const { reject } of this.#waiters.splice(0)) reject(error);
    this.events.emit({ kind: "crashed", error });
    this.#scheduleRestart();
  }
}

function weftError(cause: unknown): WeftError {
  return cause instanceof WeftError ? cause : new WeftError("INTERNAL", messageOf(cause), { cause });
}

function closedError(): WeftError {
  return new WeftError("CONTROLLER_CLOSED", "the resolver is closed");
}
