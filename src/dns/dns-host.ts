import {
  deepEqual,
  type Id,
  shortId,
  systemClock,
  systemRandom,
  throwAll,
  WeftError,
} from "../core/index.ts";
import { type DnsCounters, newCounters } from "./counters.ts";
import { FairShare } from "./fair-share.ts";
import { discardFd } from "./fd.ts";
import { defaultForwardLimits, Forwarder, type ForwardStats } from "./forward/forwarder.ts";
import { linuxSockets } from "./forward/linux-sockets.ts";
import type { Forwarding } from "./forward/upstream-server.ts";
import { NameFilter, type NameFilterInit, type NameRules } from "./name-filter.ts";
import { NameTable, type Publication } from "./name-table.ts";
import { createView, type NameView, type ViewConfig } from "./name-view.ts";
import { createResponder, type Forward } from "./responder.ts";
import { type DnsServer, type ServerFds, serveDns } from "./server.ts";
import { systemTimer } from "./timers.ts";

/** The current state of the DNS service, and its counters. */
export interface DnsStats {
  readonly sandboxes: number;
  readonly networks: number;
  readonly endpoints: number;
  readonly counters: DnsCounters;
  readonly forwarding: ForwardStats;
}

/** Largest number of TCP connections of all sandboxes together. Each sandbox also has a limit of its own. */
const maxConnections = 4096;

interface Sandbox {
  view: NameView;
  server: Promise<DnsServer> | undefined;
}

/** Holds the names of all endpoints, and the view and the servers of each sandbox. Runs in the worker thread. */
export class DnsHost {
  readonly #table = new NameTable();
  readonly #counters = newCounters();
  readonly #sandboxes = new Map<Id, Sandbox>();
  readonly #connections = new FairShare<Id>(maxConnections);
  readonly #forwarder = new Forwarder({
    sockets: linuxSockets,
    random: systemRandom,
    now: systemClock.monotonic,
    startTimer: systemTimer,
    counters: this.#counters,
    limits: defaultForwardLimits,
  });
  readonly #forwardings = new Map<Id, Forwarding>();
  readonly #filters = new Map<Id, NameFilter>();
  readonly #report: NameFilterInit["report"];

  /** `report` hears of the lookups of sandboxes with {@link NameRules}. */
  constructor(report: NameFilterInit["report"] = async () => {}) {
    this.#report = report;
  }

  /** See {@link NameTable.publish}. */
  publish(network: Id, endpoint: Id, publication: Publication): void {
    this.#table.publish(network, endpoint, publication);
  }

  /** See {@link NameTable.withdraw}. */
  withdraw(network: Id, endpoint: Id): void {
    this.#table.withdraw(network, endpoint);
  }

  /** Sets which names `sandbox` can see. Until the first call, it sees no names. */
  view(sandbox: Id, config: ViewConfig): void {
    this.#sandbox(sandbox).view = createView(this.#table, config);
  }

  /** See {@link Forwarder.set}. Until the first call, nothing is forwarded. */
  forward(sandbox: Id, forwarding: Forwarding): void {
    this.#forwardings.set(sandbox, forwarding);
    this.#forwarder.set(sandbox, {
      ...forwarding,
      servers: this.#filters.get(sandbox)?.rules.servers ?? forwarding.servers,
    });
  }

  /** Sets which names of the outside `sandbox` may look up. Without rules it may look up all. The rules outlast {@link stop}. */
  restrict(sandbox: Id, rules: NameRules | undefined): void {
    const filter = this.#filters.get(sandbox);
    const hasOtherServers = !deepEqual(filter?.rules.servers, rules?.servers);
    filter?.set(rules ?? { patterns: [], others: "forward" });
    if (rules === undefined) this.#filters.delete(sandbox);
    else if (filter === undefined)
      this.#filters.set(
        sandbox,
        new NameFilter({ sandbox, report: this.#report, now: systemClock.monotonic }, rules),
      );
    const forwarding = this.#forwardings.get(sandbox);
    if (hasOtherServers && forwarding !== undefined) this.forward(sandbox, forwarding);
  }

  /** See {@link Forwarder.flushCache}. */
  flushCache(): void {
    this.#forwarder.flushCache();
  }

  /**
   * Serves `sandbox` on two bound sockets. The host takes over the descriptors, and closes them if this fails. Rejects
   * with SANDBOX_EXISTS if the sandbox is already served, and with KERNEL if a socket cannot be used.
   */
  async serve(id: Id, fds: ServerFds): Promise<void> {
    const sandbox = this.#sandbox(id);
    if (sandbox.server !== undefined) {
      discardFd(fds.udpFd);
      discardFd(fds.tcpFd);
      throw new WeftError(
        "SANDBOX_EXISTS",
        `the DNS server of sandbox ${shortId(id)} is already running: stop it first`,
      );
    }
    const respond = createResponder({
      view: () => sandbox.view,
      random: (bound) => Math.floor(Math.random() * bound), // the order of addresses need not be unpredictable
      counters: this.#counters,
      upstreams: () => this.#upstreamsOf(id),
    });
    const places = {
      take: () => this.#connections.take(id),
      release: () => this.#connections.release(id),
    };
    sandbox.server = serveDns({ ...fds, respond, counters: this.#counters, places });
    try {
      await sandbox.server;
    } catch (error) {
      sandbox.server = undefined;
      throw error;
    }
  }

  /**
   * Stops serving `sandbox` and forgets its view and upstream servers. Its sockets are closed when the promise
   * resolves.
   */
  async stop(id: Id): Promise<void> {
    this.#forwarder.remove(id);
    this.#forwardings.delete(id);
    const server = this.#sandboxes.get(id)?.server;
    this.#sandboxes.delete(id);
    const running = await server?.catch(() => undefined); // the caller of `serve` got this error
    await running?.close();
  }

  stats(): DnsStats {
    let sandboxes = 0;
    for (const { server } of this.#sandboxes.values()) if (server !== undefined) sandboxes++;
    return {
      sandboxes,
      ...this.#table.size,
      counters: this.#counters,
      forwarding: this.#forwarder.stats(),
    };
  }

  /** Stops serving all sandboxes. Errors are thrown after all sandboxes were tried. */
  async close(): Promise<void> {
    this.#forwarder.close();
    const ended = await Promise.allSettled([...this.#sandboxes.keys()].map((id) => this.stop(id)));
    throwAll(
      "closing the DNS servers",
      ended.flatMap((outcome) => (outcome.status === "rejected" ? [outcome.reason] : [])),
    );
  }

  #upstreamsOf(id: Id): Forward | undefined {
    const [forward, filter] = [this.#forwarder.upstreamsOf(id), this.#filters.get(id)];
    return forward && filter ? (request) => filter.answer(request, forward) : forward;
  }

  #sandbox(id: Id): Sandbox {
    const known = this.#sandboxes.get(id);
    if (known !== undefined) return known;
    const sandbox: Sandbox = { view: createView(this.#table, { networks: [] }), server: undefined };
    this.#sandboxes.set(id, sandbox);
    return sandbox;
  }
}
