// Keeps one container from filling the host's conntrack table. We poll the table's size, because `ct count`
// would scan a container's connections each time it opens a new one. When the table is nearly full, we sample
// it and block new connections from any source with a large share. Entries are dumped in hash order, so the
// start of a dump is a random sample.

import { deepEqual } from "../../../core/index.ts";
import { connectionLimitObjects } from "../../drivers/index.ts";
import type { CnmContext } from "../context/context.ts";
import { connectionLimitOwner } from "../plans/owners.ts";
import { findOffenders, listSources, owns } from "./sources.ts";

/** How full the conntrack table must be before we block heavy users, and before we evict their entries. */
const blockAt = 0.8;
const evictAt = 0.95;
/** Maximum share of conntrack entries that one container or network can hold without being blocked. */
const maxShare = 1 / 3;
const sampleSize = 1000;
const maxEvictions = 5000;
/** How long to keep reporting a container or network after it was last blocked. */
export const offenseMinutes = 10;

/** Blocks containers that are filling up the host's conntrack table. */
export class ConnectionLimit {
  readonly #context: CnmContext;
  readonly #reportUntil = new Map<string, number>();

  constructor(context: CnmContext) {
    this.#context = context;
  }

  /** Returns the names of the containers and networks blocked within the last {@link offenseMinutes}. */
  offenders(): readonly string[] {
    const now = this.#context.clock.monotonic(); // reconcile() doesn't run once the last container is gone
    return [...this.#reportUntil].filter(([, until]) => until > now).map(([name]) => name);
  }

  /** Checks the table and updates the rules. Returns the ms until the next check. Throws KernelError. */
  reconcile(): Promise<number> {
    return this.#context.operations.run(async () => {
      const { facts, clock, reconciler } = this.#context;
      const capacity = Number(facts.sysctl("net/netfilter/nf_conntrack_max") ?? 0);
      const usage = capacity > 0 ? Number(facts.sysctl("net/netfilter/nf_conntrack_count")) / capacity : 0;
      const { blocked = [], deleted = [] } = usage >= blockAt ? await this.#sample(usage) : {};

      const now = clock.monotonic();
      for (const { name } of blocked) this.#reportUntil.set(name, now + offenseMinutes * 60_000);
      for (const [name, until] of this.#reportUntil) if (until <= now) this.#reportUntil.delete(name);
      const wanted = connectionLimitObjects(blocked).map((object) => ({ object }));
      if (!deepEqual(wanted, reconciler.desired.wantedBy(connectionLimitOwner))) {
        const { removed } = await this.#context.replan({ local: [{ plan: "connection limit", blocked }] });
        await removed;
      }
      // Evict entries too: a burst can fill the table between checks, and idle TCP entries last five days.
      if (deleted.length > 0) await reconciler.runEffects([{ effect: "replace-flows", deleted, added: [] }]);
      return usage >= blockAt / 2 && usage < blockAt ? 100 : 1000;
    });
  }

  async #sample(usage: number) {
    const { facts } = this.#context;
    const flows = await facts.trackedFlows({ max: sampleSize + (usage >= evictAt ? maxEvictions : 0) });
    const hostAddresses = new Set(facts.hostAddresses().map(({ address }) => address));
    const sample = flows.slice(0, sampleSize).map(({ original }) => original.source);
    const clients = sample.filter((address) => !hostAddresses.has(address));
    // Block a whole network only as a last resort, since its load may be legitimate traffic from many
    // replicas. Keep checking a blocked network, or our own evictions would lift the block.
    const sources = listSources(this.#context).filter(
      ({ name, subnets }) => subnets === undefined || usage >= evictAt || this.#reportUntil.has(name),
    );
    const blocked = findOffenders(sources, clients, sample.length * maxShare);
    // Don't evict the sampled entries, or other sources would be overrepresented in the next sample.
    const deleted = flows
      .slice(sampleSize)
      .filter(
        ({ original: { source } }) => !hostAddresses.has(source) && blocked.some((one) => owns(one, source)),
      );
    return { blocked, deleted };
  }
}
