import {
  type Clock,
  groupBy,
  isWeftError,
  type Job,
  type Jobs,
  newId,
  type Random,
  WeftError,
} from "../index.ts";
import { BatchingStore } from "./batching-store.ts";
import { type EtcdClient, type EtcdEntry, toEtcd } from "./etcd-client.ts";
import {
  allKeys,
  commitKey,
  commitRequest,
  formatIn,
  formatKey,
  nameOf,
  pagesAt,
  writeOf,
} from "./etcd-layout.ts";
import type { Writes } from "./overlay.ts";
import { schemaNewer } from "./schema.ts";
import { Slowness } from "./slowness.ts";
import type { StoreKey, StoreValue } from "./store.ts";

export interface EtcdStoreInit {
  readonly client: EtcdClient;
  /** The format that this version reads and writes. An older store must be migrated first; see migrateEtcd(). */
  readonly format: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly jobs: Jobs;
  /** How long a transaction waits for an unresponsive etcd. The default covers several elections. */
  readonly giveUpAfterMs?: number;
}

const retryMs = 50;

/**
 * A store replicated across hosts with etcd. Reads come from an in-memory cache fed by a watch, so they may
 * be slightly stale. A transaction sees all earlier commits and is retried if another host commits first.
 * Transactions throw NO_QUORUM if etcd does not respond, or ETCD_FULL if it stays out of space.
 */
export class EtcdStore extends BatchingStore {
  readonly #init: EtcdStoreInit;
  readonly #closing = new AbortController();
  readonly #slowness = new Slowness();
  /** The latest etcd revision and store revision (commit count) applied to the cache. */
  #seen = { etcd: 0, commits: 0 };
  /** When etcd last responded to a transaction, in monotonic ms. */
  #lastResponse = 0;
  /** The in-flight commit's target revision. `winner` is the ID of the commit that got that revision. */
  #pending: { readonly revision: number; winner?: string | undefined } | undefined;
  #onCommit = () => {};

  private constructor(init: EtcdStoreInit) {
    super("the etcd store");
    this.#init = init;
  }

  /** Loads all entries and starts watching for changes. Throws STORE if etcd does not respond. */
  static async open(init: EtcdStoreInit): Promise<EtcdStore> {
    const store = new EtcdStore(init);
    await store.#load();
    void store.#follow();
    return store;
  }

  /** Returns the revision the local etcd has applied. Works on a learner too. Throws STORE. */
  static async localRevision(client: EtcdClient): Promise<number> {
    const { kvs = [] } = await client.call("kv/range", { key: commitKey, serializable: true });
    return Number(kvs[0]?.version ?? 0);
  }

  override async close(): Promise<void> {
    await super.close();
    this.#closing.abort();
  }

  protected override now(): number {
    return this.#init.clock.monotonic();
  }

  protected override catchUp(since: number): Promise<void> {
    return this.#withRetries(since, "No changes were made", async (timeoutMs) => {
      const { kvs = [] } = await this.#init.client.call("kv/range", { key: commitKey }, timeoutMs);
      await this.#waitForRevision(Number(kvs[0]?.version ?? 0), timeoutMs);
    });
  }

  /** Commits with compare-and-swap, returning false on conflict. The watch updates the cache. */
  protected override persist(writes: Writes): Promise<boolean> {
    const { client, clock, random } = this.#init;
    const id = toEtcd(newId(random));
    const { commits } = this.#seen;
    const txn = commitRequest(commits, id, writes, commits === 0 ? this.#init.format : undefined);
    this.#pending = { revision: this.#seen.commits + 1 };
    const pending = this.#pending;
    let attempts = 0;
    // Compare-and-swap makes retries safe. If a response is lost, the watch reveals the outcome.
    return this.#withRetries(
      clock.monotonic(),
      "The change may or may not have been applied",
      async (timeoutMs) => {
        attempts++;
        if ((await client.call("kv/txn", txn, timeoutMs)).succeeded) pending.winner = id;
        else if (attempts === 1) return false;
        await this.#waitForRevision(pending.revision, timeoutMs);
        if (pending.winner === undefined) throw new Error("the commit is no longer in etcd's history");
        return pending.winner === id;
      },
    );
  }

  /**
   * Retries until etcd responds. The first attempts time out quickly, because etcd drops requests during an
   * election. All timeouts grow while etcd is slow.
   */
  async #withRetries<T>(
    since: number,
    outcome: string,
    attempt: (timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    const { clock, giveUpAfterMs = 8000 } = this.#init;
    const { factor } = this.#slowness;
    const limitMs = giveUpAfterMs * factor;
    let waitedMs = clock.monotonic() - Math.max(since, this.#lastResponse);
    let cause: unknown;
    while (waitedMs < limitMs) {
      const startedAt = clock.monotonic();
      const timeoutMs = Math.ceil(Math.min(Math.max(700 * factor, waitedMs), limitMs - waitedMs));
      try {
        const result = await attempt(timeoutMs);
        this.#lastResponse = clock.monotonic();
        this.#slowness.observe(this.#lastResponse - startedAt);
        return result;
      } catch (error) {
        if (isWeftError(error, "ETCD_FULL")) this.#lastResponse = clock.monotonic();
        if (!isWeftError(cause, "ETCD_FULL")) cause = error; // defragmenting makes later attempts time out
      }
      waitedMs += Math.min(clock.monotonic() - startedAt, timeoutMs) + retryMs; // excludes our own stalls
      await clock.sleep(retryMs);
    }
    if (isWeftError(cause, "ETCD_FULL"))
      throw new WeftError("ETCD_FULL", `${cause.message}. ${outcome}`, { cause });
    throw new WeftError(
      "NO_QUORUM",
      `this manager cannot reach a majority of the managers. ${outcome}. Run weft doctor for recovery steps`,
      { cause },
    );
  }

  /** Waits until the cache reaches `revision`. Throws after `timeoutMs`. */
  async #waitForRevision(revision: number, timeoutMs: number): Promise<void> {
    if (this.#seen.commits >= revision) return;
    const reached = new AbortController();
    this.#onCommit = () => this.#seen.commits >= revision && reached.abort();
    await this.#init.clock.sleep(timeoutMs, reached.signal).catch(() => {}); // revision reached
    if (!reached.signal.aborted) throw new Error("timed out waiting for the etcd watch to catch up");
  }

  #follow(): Promise<void> {
    const { signal } = this.#closing;
    const job = this.#init.jobs.group(signal).add("etcd watch");
    return job.repeat({ delayMs: retryMs, maxDelayMs: 10 * retryMs }, () => this.#watch(job, signal));
  }

  async #watch(job: Job, signal: AbortSignal): Promise<void> {
    const responses = this.#init.client.watch({ ...allKeys, start_revision: this.#seen.etcd + 1 }, signal);
    for await (const { events = [], compact_revision } of responses) {
      const changed = events.map(({ kv }) => kv);
      this.#checkFormat(changed);
      job.succeed();
      if (compact_revision !== undefined) return this.#load();
      const commits = groupBy(changed, ({ mod_revision }) => mod_revision);
      for (const [revision, entries] of commits)
        this.#applyRevision(revision, entries, new Map(entries.flatMap(writeOf)));
    }
  }

  /** Loads a consistent snapshot in pages. Watchers see any missed commits as a single change. */
  async #load(): Promise<void> {
    const { client } = this.#init;
    const { header, kvs: commit = [] } = await client.call("kv/range", { key: commitKey });
    const deleted = new Set(Array.from(this.range(""), ({ key }) => key));
    const writes = new Map<StoreKey, StoreValue>();
    for await (const page of pagesAt(client, header.revision)) {
      this.#checkFormat(page);
      for (const entry of page) deleted.delete(nameOf(entry));
      const changed = page.filter(({ mod_revision }) => Number(mod_revision) > this.#seen.etcd);
      for (const [name, value] of changed.flatMap(writeOf)) writes.set(name, value);
    }
    for (const key of deleted) writes.set(key, undefined);
    this.#applyRevision(
      header.revision,
      commit.filter(({ mod_revision }) => Number(mod_revision) > this.#seen.etcd),
      writes,
    );
  }

  /** Throws SCHEMA_NEWER once the store has been migrated. The cache then stays behind, so no commit can succeed. */
  #checkFormat(entries: readonly EtcdEntry[]): void {
    const supported = this.#init.format;
    const [stored = supported] = entries.filter(({ key }) => key === formatKey).map(formatIn);
    if (stored > supported) throw schemaNewer("the cluster's state", { stored, supported });
  }

  /** Applies the writes of one etcd revision, if `entries` includes the commit key. */
  #applyRevision(etcdRevision: string, entries: readonly EtcdEntry[], writes: Writes): void {
    const commit = entries.find(({ key }) => key === commitKey);
    this.#seen = { etcd: Number(etcdRevision), commits: Number(commit?.version ?? this.#seen.commits) };
    if (commit === undefined) return;
    if (this.#pending?.revision === this.#seen.commits) this.#pending.winner = commit.value;
    this.apply({ revision: this.#seen.commits, writes });
    this.#onCommit();
  }
}
