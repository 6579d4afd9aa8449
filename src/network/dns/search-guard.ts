import type { Forwarding } from "./forward/upstream-server.ts";
import { type NameKey, nameKey } from "./name.ts";
import type { NameView } from "./name-view.ts";
import type { Question } from "./query.ts";
import { noData, noSuchName, type Resolution, stripSearchDomain } from "./resolver.ts";

/** How long a client may take to continue down its search list, and how many such queries are tracked. */
const limits = { ms: 2000, queries: 1024 } as const;

/**
 * Keeps one sandbox's search domains from shadowing the names on its networks.
 *
 * If `db` has no record of the queried type, glibc and Go continue with `db.corp.example`, which is another
 * machine. That query looks the same as an explicit one for `db.corp.example`, so each empty answer blocks
 * just one follow-up query of the same type per search domain.
 */
export class SearchGuard {
  readonly #suffixes: readonly string[];
  readonly #ndots: number;
  readonly #now: () => number;
  /** Expected follow-up queries, keyed by type and name. */
  readonly #expected = new Map<string, { count: number; readonly until: number }>();

  /** `now` is a monotonic clock, in ms. */
  constructor({ search = [], ndots = 0 }: Pick<Forwarding, "search" | "ndots">, now: () => number) {
    this.#suffixes = search.flatMap((domain) => nameKey(domain) ?? []).map((domain) => `.${domain}`);
    this.#ndots = ndots;
    this.#now = now;
  }

  /** Returns `resolution`, or a negative answer if forwarding the question would shadow a local name. */
  check({ name, type }: Question, resolution: Resolution, view: NameView): Resolution {
    if (resolution === noData)
      for (const suffix of this.#suffixes) this.#expect(`${type} ${stripSearchDomain(name)}${suffix}`);
    if (resolution.kind !== "unknown") return resolution;
    if (this.#precedesLocalName(name, view)) return noSuchName; // musl would stop searching on NODATA
    const followUp = this.#pending(`${type} ${name}`);
    if (followUp === undefined) return resolution;
    followUp.count--;
    return noData;
  }

  /** Whether `ndots` makes the client try `name` before the local name that it was derived from. */
  #precedesLocalName(name: NameKey, view: NameView): boolean {
    return this.#suffixes
      .filter((suffix) => name.endsWith(suffix))
      .map((suffix) => name.slice(0, -suffix.length))
      .some((short) => short.split(".").length <= this.#ndots && view.addresses(short, 4) !== undefined);
  }

  #expect(key: string): void {
    const count = this.#pending(key)?.count ?? 0;
    if (this.#expected.size >= limits.queries) this.#expected.clear();
    this.#expected.set(key, { count: count + 1, until: this.#now() + limits.ms });
  }

  #pending(key: string): { count: number } | undefined {
    const known = this.#expected.get(key);
    return known !== undefined && known.count > 0 && this.#now() < known.until ? known : undefined;
  }
}
