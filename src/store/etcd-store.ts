import { type Clock, type Job, type Jobs, KeyedLock, newId, type Random, WeftError } from "../core/index.ts";
import { type EtcdClient, type EtcdEntry, toEtcd } from "./etcd-client.ts";
import { MemoryStore } from "./memory-store.ts";
import type { TextWrites } from "./overlay.ts";
import type { Transaction } from "./store.ts";

/** The parts of an {@link EtcdStore}. */
export interface EtcdStoreInit {
  readonly client: EtcdClient;
  readonly clock: Clock;
  readonly random: Random;
  readonly jobs: Jobs;
  /** How long a transaction waits for an etcd that does not answer, in ms. The default outlasts some elections. */
  readonly giveUpAfterMs?: number;
}

const entryFolder = "store/entries/";
/** Each commit writes its own id to this key. So etcd's version of the key is the store's revision. */
const commitKey = toEtcd("store/commit");
const allKeys = { key: toEtcd("store/"), range_end: toEtcd("store0") }; // "0" follows "/"
/** The pause before another attempt, in ms. */
const retryMs = 50;

/**
 * A store that several hosts share by etcd. Reads come from a copy in memory, which a watch keeps up to date, so they may lack the
 * latest commits of other hosts. A transaction sees all commits before it, and runs again if another host commits first.
 * Transactions throw NO_QUORUM if etcd does not answer.
 */
export class EtcdStore extends MemoryStore {
  readonly #init: EtcdStoreInit;
  readonly #lock = new KeyedLock();
  readonly #closing = new AbortController();
  /** How far the copy is: by etcd's own count, and by the count of commits. */
  #seen = { etcd: 0, commits: 0 };
  /** When etcd last answered a transaction, in ms of the monotonic clock. */
  #answered = 0;
  /** The commit that is under way, and the id of the commit that has got its revision. */
  #pending: { readonly revision: number; winner?: string | undefined } | undefined;
  #onCommit = () => {};

  private constructor(init: EtcdStoreInit) {
    super("the store in etcd");
    this.#init = init;
  }

  /** Reads all entries, and follows their changes. Throws STORE if etcd does not answer. */
  static async open(init: EtcdStoreInit): Promise<EtcdStore> {
    const store = new EtcdStore(init);
    await store.#load();
    void store.#follow();
    return store;
  }

  override async close(): Promise<void> {
    await super.close();
    this.#closing.abort();
  }

  protected override commit<T>(work: (transaction: Transaction) => T): Promise<T> {
    const { client, clock } = this.#init;
    const asked = clock.monotonic();
    return this.#lock.run("commit", async () => {
      for (;;) {
        await this.#patiently(asked, "nothing has changed", async (timeoutMs) => {
          const { kvs = [] } = await client.call("kv/range", { key: commitKey }, timeoutMs);
          await this.#reach(Number(kvs[0]?.version ?? 0), timeoutMs);
        });
        const { result, writes } = this.run(work);
        if (writes.size === 0 || (await this.#write(writes))) return result;
      }
    });
  }

  /** Commits writes that are based on the copy. Returns false if another host has committed since. */
  #write(writes: TextWrites): Promise<boolean> {
    const { client, clock, random } = this.#init;
    const id = toEtcd(newId(random));
    const changes = Array.from(writes, ([name, text]) => {
      const key = toEtcd(entryFolder + name);
      return text === undefined
        ? { request_delete_range: { key } }
        : { request_put: { key, value: toEtcd(text) } };
    });
    const txn = {
      compare: [{ key: commitKey, target: "VERSION", version: this.#seen.commits }],
      success: [...changes, { request_put: { key: commitKey, value: id } }],
    };
    this.#pending = { revision: this.#seen.commits + 1 };
    const pending = this.#pending;
    let attempts = 0;
    // The comparison lets only one attempt succeed. If its answer was lost, the watch tells whose commit it was.
    return this.#patiently(clock.monotonic(), "the change may have been made or not", async (timeoutMs) => {
      attempts++;
      if ((await client.call("kv/txn", txn, timeoutMs)).succeeded) pending.winner = id;
      else if (attempts === 1) return false;
      await this.#reach(pending.revision, timeoutMs);
      if (pending.winner === undefined) throw new Error("etcd has forgotten the commit");
      return pending.winner === id;
    });
  }

  /** Repeats an attempt until etcd answers. etcd loses requests during an election, so the first attempts do not wait long. */
  async #patiently<T>(
    since: number,
    outcome: string,
    attempt: (timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    const { clock, giveUpAfterMs = 8000 } = this.#init;
    const start = Math.max(since, this.#answered);
    let cause: unknown;
    for (let waited = clock.monotonic() - start; waited < giveUpAfterMs; waited = clock.monotonic() - start) {
      try {
        const result = await attempt(Math.ceil(Math.min(Math.max(700, waited), giveUpAfterMs - waited)));
        this.#answered = clock.monotonic();
        return result;
      } catch (error) {
        cause = error;
      }
      await clock.sleep(retryMs);
    }
    throw new WeftError(
      "NO_QUORUM",
      `this manager reaches no majority of the managers, and ${outcome}: weft doctor says what to do`,
      { cause },
    );
  }

  /** Waits until the copy has a revision. Throws after `timeoutMs`. */
  async #reach(revision: number, timeoutMs: number): Promise<void> {
    if (this.#seen.commits >= revision) return;
    const reached = new AbortController();
    this.#onCommit = () => this.#seen.commits >= revision && reached.abort();
    await this.#init.clock.sleep(timeoutMs, reached.signal).catch(() => {}); // the revision has come
    if (!reached.signal.aborted) throw new Error("the watch of etcd is behind");
  }

  #follow(): Promise<void> {
    const { signal } = this.#closing;
    const job = this.#init.jobs.group(signal).add("copy of etcd's records");
    return job.repeat({ pauseMs: retryMs, longestPauseMs: 10 * retryMs }, () => this.#watch(job, signal));
  }

  async #watch(job: Job, signal: AbortSignal): Promise<void> {
    const news = this.#init.client.watch({ ...allKeys, start_revision: this.#seen.etcd + 1 }, signal);
    for await (const { events = [], compact_revision } of news) {
      job.succeed();
      if (compact_revision !== undefined) return this.#load();
      const entries = events.map(({ kv }) => kv);
      for (const revision of new Set(entries.map(({ mod_revision }) => mod_revision)))
        this.#take(
          revision,
          entries.filter(({ mod_revision }) => mod_revision === revision),
        );
    }
  }

  /** Reads everything. Watchers hear of the commits that this host has missed as one commit. */
  async #load(): Promise<void> {
    const { header, kvs = [] } = await this.#init.client.call("kv/range", allKeys);
    const kept = new Set(kvs.map(({ key }) => key));
    const deleted = Array.from(this.range(""), ({ key }) => ({ key: toEtcd(entryFolder + key) })).filter(
      ({ key }) => !kept.has(key),
    );
    this.#take(header.revision, [
      ...deleted,
      ...kvs.filter(({ mod_revision }) => Number(mod_revision) > this.#seen.etcd),
    ]);
  }

  #take(etcdRevision: string, entries: readonly Omit<EtcdEntry, "mod_revision">[]): void {
    const commit = entries.find(({ key }) => key === commitKey);
    this.#seen = { etcd: Number(etcdRevision), commits: Number(commit?.version ?? this.#seen.commits) };
    if (commit === undefined) return;
    if (this.#pending?.revision === this.#seen.commits) this.#pending.winner = commit.value;
    const plain = (base64: string) => Buffer.from(base64, "base64").toString();
    const writes = entries
      .filter((entry) => entry !== commit)
      .map(({ key, value }) => [plain(key).slice(entryFolder.length), value && plain(value)] as const);
    this.apply({ revision: this.#seen.commits, writes: new Map(writes) });
    this.#onCommit();
  }
}
