import { Events, type Id, WeftError, WorkerThread } from "../../core/index.ts";
import type { DnsStats } from "./dns-host.ts";
import { discardFd } from "./fd.ts";
import type { Forwarding } from "./forward/upstream-server.ts";
import type { NameLookup, NameRules } from "./name-filter.ts";
import type { Publication } from "./name-table.ts";
import type { ViewConfig } from "./name-view.ts";
import type { ServerFds } from "./server.ts";
import type { DnsChange, DnsRequest, LookupEvent } from "./worker-messages.ts";

// Refers to the compiled .js file, because tsc does not rewrite this URL.
const workerProgram = new URL("./dns-worker.js", import.meta.url);

/**
 * Runs every sandbox's DNS server in a worker thread, so that a busy main thread doesn't delay responses.
 * Changes take effect in call order.
 *
 * The worker keeps the process alive only during startup and while a call is pending. Serving queries does
 * not, because the owning controller decides the process lifetime.
 *
 * After a crash or close, every method throws or rejects with the reason.
 */
export class DnsService {
  /** Emitted when the worker crashes, which closes its sockets. See {@link RestartingResolver}. */
  readonly crashes = new Events<WeftError>();
  /**
   * Called when a sandbox with a DNS allowlist looks up a name. If the name is allowed, the reply waits
   * until this resolves. Must not reject.
   */
  onLookup: (lookup: NameLookup) => Promise<void> = async () => {};
  readonly #thread: WorkerThread<DnsRequest, DnsStats | undefined, DnsChange, LookupEvent>;

  /**
   * Starts the worker without waiting for it, as startup takes nearly 100 ms. Calls can be made immediately
   * and are queued until it is {@link ready}. Tests override `program`.
   */
  constructor(program = workerProgram) {
    this.#thread = new WorkerThread(program, {
      name: "weft-dns",
      onEvent: async ({ number, lookup }) => {
        await this.onLookup(lookup);
        if (!this.isClosed) this.#thread.notify({ kind: "opened", number });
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

  /** Whether the worker has exited or the service was closed. */
  get isClosed(): boolean {
    return this.#thread.isClosed;
  }

  /**
   * Serves DNS for `sandbox` on bound UDP and TCP sockets, resolving once both are listening. Takes ownership
   * of the descriptors and closes them on failure. Rejects with SANDBOX_EXISTS or KERNEL.
   */
  async serve(sandbox: Id, { udpFd, tcpFd }: ServerFds): Promise<void> {
    const taken = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
    try {
      await this.#thread.call({ kind: "serve", sandbox, fds: { udpFd, tcpFd }, taken });
    } catch (error) {
      // If the worker took the descriptors, they are already closed and their numbers may have been reused.
      if (taken[0] === 0) {
        discardFd(udpFd);
        discardFd(tcpFd);
      }
      throw error;
    }
  }

  /** Stops serving `sandbox` and drops its settings. Resolves once its sockets are closed. */
  async stop(sandbox: Id): Promise<void> {
    await this.#thread.call({ kind: "stop", sandbox });
  }

  /** Sets which names `sandbox` can resolve. May be called before {@link serve}. */
  view(sandbox: Id, config: ViewConfig): void {
    this.#thread.notify({ kind: "view", sandbox, config });
  }

  /**
   * Sets the upstream servers for names not found on the sandbox's networks. May be called before
   * {@link serve}. Nothing is forwarded until the first call, and in-flight lookups are not affected.
   */
  forward(sandbox: Id, forwarding: Forwarding): void {
    this.#thread.notify({ kind: "forward", sandbox, forwarding });
  }

  /** Restricts which external names `sandbox` may resolve. Pass undefined to allow all. */
  restrict(sandbox: Id, rules: NameRules | undefined): void {
    this.#thread.notify({ kind: "restrict", sandbox, rules });
  }

  /** Clears the cache of upstream answers. */
  flushCache(): void {
    this.#thread.notify({ kind: "flush-cache" });
  }

  /** Sets an endpoint's names and addresses on `network`. Names that DNS cannot encode are ignored. */
  publish(network: Id, endpoint: Id, publication: Publication): void {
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

  async stats(): Promise<DnsStats> {
    const stats = await this.#thread.call({ kind: "stats" });
    if (stats === undefined) throw new WeftError("INTERNAL", "the DNS worker did not return its counters");
    return stats;
  }

  /** Stops the worker once it has handled all earlier calls. Resolves when all sockets are closed. */
  close(): Promise<void> {
    return this.#thread.close({ kind: "close" });
  }
}
