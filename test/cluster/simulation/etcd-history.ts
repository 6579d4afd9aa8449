import type { Timers } from "../../../src/cluster/gossip/index.ts";
import { Events } from "../../../src/core/index.ts";
import type { EtcdEntry, EtcdResponses } from "../../../src/core/store/etcd-client.ts";

/** A single key, or the half-open range [`key`, `range_end`). Both are base64-encoded. */
export interface KeyRange {
  readonly key: string;
  readonly range_end?: string;
  /** Allows the member to serve the read from local data. */
  readonly serializable?: boolean;
}

type Write =
  | { readonly request_put: Pick<EtcdEntry, "key" | "value" | "lease"> }
  | { readonly request_delete_range: { readonly key: string } };

/** The subset of etcd transactions that weft uses: comparisons on key versions only. */
export interface EtcdTransaction {
  readonly compare: readonly { readonly key: string; readonly version: number }[];
  readonly success: readonly Write[];
}

/** Keys, commits and leases shared by all members of a fake etcd cluster. Never compacted. */
export class EtcdHistory {
  /** Fires after each commit. */
  readonly changes = new Events<void>();
  readonly #time: Timers;
  readonly #entries = new Map<string, EtcdEntry>();
  /** The entries written by each commit, starting at revision 1, which is empty as in etcd. */
  readonly #commits: (readonly EtcdEntry[])[] = [[]];
  readonly #leases = new Map<string, { readonly seconds: number; readonly cancel: () => void }>();
  #lastLease = 0;

  constructor(time: Timers) {
    this.#time = time;
  }

  get revision(): number {
    return this.#commits.length;
  }

  range(range: KeyRange): EtcdResponses["kv/range"] {
    const kvs =
      range.range_end === undefined
        ? [this.#entries.get(range.key) ?? []].flat()
        : [...this.#entries.values()].filter(isIn(range));
    return { header: { revision: String(this.revision) }, ...(kvs.length > 0 && { kvs }) };
  }

  /** Returns the writes to a range from revision `first` onward. Deletions have no value. */
  since(first: number, range: KeyRange): readonly EtcdEntry[] {
    return this.#commits
      .slice(first - 1)
      .flat()
      .filter(isIn(range));
  }

  /** Throws if a write references an expired or revoked lease. */
  transact({ compare, success }: EtcdTransaction): EtcdResponses["kv/txn"] {
    if (compare.some(({ key, version }) => this.#versionOf(key) !== version)) return {};
    for (const write of success) {
      const lease = "request_put" in write ? write.request_put.lease : undefined;
      if (lease !== undefined && !this.#leases.has(lease)) throw new Error("requested lease not found");
    }
    this.#commit(success);
    return { succeeded: true };
  }

  grant(seconds: number): EtcdResponses["lease/grant"] {
    const ID = String(++this.#lastLease);
    this.#extend(ID, seconds);
    return { ID };
  }

  keepAlive(id: string): EtcdResponses["lease/keepalive"] {
    const lease = this.#leases.get(id);
    if (lease === undefined) return { result: {} };
    this.#extend(id, lease.seconds);
    return { result: { TTL: String(lease.seconds) } };
  }

  /** Revokes a lease and deletes its keys. */
  revoke(id: string): void {
    this.#leases.get(id)?.cancel();
    this.#leases.delete(id);
    const leased = [...this.#entries.values()].filter(({ lease }) => lease === id);
    this.#commit(leased.map(({ key }) => ({ request_delete_range: { key } })));
  }

  #extend(id: string, seconds: number): void {
    this.#leases.get(id)?.cancel();
    this.#leases.set(id, { seconds, cancel: this.#time.after(seconds * 1000, () => this.revoke(id)) });
  }

  #versionOf(key: string): number {
    return Number(this.#entries.get(key)?.version ?? 0);
  }

  #commit(writes: readonly Write[]): void {
    const mod_revision = String(this.revision + 1);
    const written = writes.flatMap((write): EtcdEntry[] => {
      if ("request_delete_range" in write) {
        const { key } = write.request_delete_range;
        return this.#entries.delete(key) ? [{ key, mod_revision }] : [];
      }
      const { key } = write.request_put;
      const entry = { ...write.request_put, mod_revision, version: String(this.#versionOf(key) + 1) };
      this.#entries.set(key, entry);
      return [entry];
    });
    if (written.length === 0) return;
    this.#commits.push(written);
    this.changes.emit();
  }
}

function isIn({ key, range_end }: KeyRange): (entry: EtcdEntry) => boolean {
  if (range_end === undefined) return (entry) => entry.key === key;
  const [first, end] = [atob(key), atob(range_end)]; // base64 does not preserve byte order
  return (entry) => atob(entry.key) >= first && atob(entry.key) < end;
}
