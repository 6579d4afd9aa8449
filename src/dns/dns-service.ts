import { Events, type Id, WeftError, WorkerThread } from "../core/index.ts";
import type { DnsStats } from "./dns-host.ts";
import { discardFd } from "./fd.ts";
import type { Forwarding } from "./forward/upstream-server.ts";
import type { NameLookup, NameRules } from "./name-filter.ts";
import type { Publication } from "./name-table.ts";
import type { ViewConfig } from "./name-view.ts";
import type { ServerFds } from "./server.ts";
import type { DnsChange, DnsNews, DnsRequest } from "./worker-messages.ts";

// The compiled file is next to the worker's program. tsc does not rewrite this URL.
const workerProgram = new URL("./dns-worker.js", import.meta.url);

/**
 * Runs the DNS servers of all sandboxes in a worker thread, so that work in the calling thread does not delay answers.
 * Changes take effect in the order of the calls.
 *
 * The worker thread keeps the process alive only while it starts and while a promise of the service is pending. Serving
 * alone does not, because the lifetime of the process is up to the controller that owns the service.
 *
 * After the worker has crashed or the service was closed, every method throws or rejects with the reason.
 */
export class DnsService {
  /**
   * Emits the reason when the worker thread has ended unexpectedly. All its sockets are closed then.
   * {@link RestartingResolver} starts a new service.
   */
  readonly crashes = new Events<WeftError>();
  /** Hears of the lookups of restricted sandboxes. An allowed name's answer waits for it. It must not reject. */
  onLookup: (lookup: NameLookup) => Promise<void> = async () => {};
  readonly #thread: WorkerThread<DnsRequest, DnsStats | undefined, DnsChange, DnsNews>;

  /**
   * Starts the worker, which takes nearly 100 ms, but does not wait for it. The service can be used at once: calls are
   * handled as soon as the worker is {@link ready}. Tests replace the program of the worker.
   */
  constructor(program = workerProgram) {
    this.#thread = new WorkerThread(program, {
      name: "weft-dns",
      onNews: async ({ number, lookup }) => {
        await this.onLookup(lookup);
        if (!this.isOver) this.#thread.notify({ kind: "opened", number });
      },
      onExit: (crash) => {
        if (crash !== undefined) this.crashes.emit(crash);
      },
    });
  }

  /** Resolves when the worker is ready. Rejects with INTERNAL if the worker cannot start. */
  get ready(): Promise<void> {
    return this.#thread.ready;
  }

  /** Whether the worker has ended or the service was closed. */
  get isOver(): boolean {
    return this.#thread.isOver;
  }

  /**
   * Serves `sandbox` on two bound sockets. Resolves when both listen. The service takes over the descriptors, and
   * closes them if this fails. Rejects with SANDBOX_EXISTS or KERNEL.
   */
  async serve(sandbox: Id, { udpFd, tcpFd }: ServerFds): Promise<void> {
    const taken = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
    try {
      await this.#thread.call({ kind: "serve", sandbox, fds: { udpFd, tcpFd }, taken });
    } catch (error) {
      // The worker, or its crash, has closed the descriptors that it took over. Other files may have their numbers now.
      if (taken[0] === 0) {
        discardFd(udpFd);
        discardFd(tcpFd);
      }
      throw error;
    }
  }

  /**
   * Stops serving `sandbox` and forgets its view and upstream servers. Its descriptors are closed when the promise
   * resolves.
   */
  async stop(sandbox: Id): Promise<void> {
    await this.#thread.call({ kind: "stop", sandbox });
  }

  /** Sets which names `sandbox` can see. May be called before {@link serve}. */
  view(sandbox: Id, config: ViewConfig): void {
    this.#thread.notify({ kind: "view", sandbox, config });
  }

  /**
   * Sets the upstream servers for names that the networks of `sandbox` do not know. May be called before {@link serve}.
   * Until the first call, nothing is forwarded. Lookups that have already started are not affected.
   */
  forward(sandbox: Id, { servers, search, ownNetns }: Forwarding): void {
    const forwarding: Forwarding = {
      servers: servers.map((server) => ({ ...server })),
      ...(search === undefined ? {} : { search: [...search] }),
      ...(ownNetns === undefined ? {} : { ownNetns }),
    };
    this.#thread.notify({ kind: "forward", sandbox, forwarding });
  }

  /** Sets which names of the outside `sandbox` may look up. Without rules it may look up all. */
  restrict(sandbox: Id, rules: NameRules | undefined): void {
    this.#thread.notify({ kind: "restrict", sandbox, rules });
  }

  /** Empties the cache of answers from upstream servers. */
  flushCache(): void {
    this.#thread.notify({ kind: "flush-cache" });
  }

  /**
   * Publishes the names and addresses of `endpoint` in `network`. They replace the endpoint's former ones there. Names
   * that no DNS message can carry are ignored.
   */
  publish(network: Id, endpoint: Id, { names, addresses, isService, stack }: Publication): void {
    const publication = { names, addresses, isService, stack };
    this.#thread.notify({ kind: "publish", network, endpoint, publication });
  }

  /** Removes `endpoint` from `network`. Does nothing if the endpoint is not published there. */
  withdraw(network: Id, endpoint: Id): void {
    this.#thread.notify({ kind: "withdraw", network, endpoint });
  }

  /** Resolves when all earlier calls have taken effect. */
  async flush(): Promise<void> {
    await this.#thread.call({ kind: "flush" });
  }

  /** Returns the current state and the counters. */
  async stats(): Promise<DnsStats> {
    const stats = await this.#thread.call({ kind: "stats" });
    if (stats === undefined) throw new WeftError("INTERNAL", "the DNS worker did not return its counters");
    return stats;
  }

  /** Ends the worker after it has handled all earlier calls. All descriptors are closed when the promise resolves. */
  close(): Promise<void> {
    return this.#thread.close({ kind: "close" });
  }
}
