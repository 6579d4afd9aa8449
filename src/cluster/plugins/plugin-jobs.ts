import type { Job, Jobs } from "../../core/index.ts";
import type { LeaderJob } from "../feature.ts";
import { allocationTable, draftTable, orderTable, poolLeaseTable } from "../records/plugin-records.ts";
import { networkTable, retiredTable } from "../records/records.ts";
import { DriverSync } from "./driver-sync.ts";
import { IpamSync } from "./ipam-sync.ts";
import type { PluginDeps } from "./plugin-deps.ts";

/** How often the leader checks for leases to release. */
const releaseIntervalMs = 2000;
/** How long a failed request is kept. After that, the requesting manager is assumed to be gone. */
const failureTtlMs = 10_000;

/** Returns the leader job that spawns a job per plugin, so a hung plugin cannot block the others. */
export function pluginJob(deps: PluginDeps, jobs: Jobs): LeaderJob {
  const { store, clock } = deps.manager;
  const running = new Map<string, Job>();
  const wake = (name: string, newWork: () => IpamSync | DriverSync) => {
    if (running.has(name)) return running.get(name)?.wake();
    const [job, work] = [jobs.add(name), newWork()];
    running.set(name, job);
    void job.repeat({ delayMs: releaseIntervalMs }, () => work.run());
  };
  let failed = new Map<string, number>();
  const pruneFailed = async () => {
    const now = clock.monotonic();
    const all = [...draftTable.entries(store), ...orderTable.entries(store)];
    failed = new Map(all.filter(([, { failure }]) => failure).map(([key]) => [key, failed.get(key) ?? now]));
    const old = [...failed].filter(([, since]) => now - since >= failureTtlMs);
    if (old.length > 0)
      await store.transact((transaction) => {
        for (const [key] of old) for (const table of [draftTable, orderTable]) table.delete(transaction, key);
      });
  };
  const run = () => {
    const drafts = draftTable.list(store);
    const ipam = [
      ...drafts.flatMap(({ network }) => network.ipam?.driver ?? []),
      ...poolLeaseTable.list(store).map(({ plugin }) => plugin),
    ];
    const drivers = [
      ...drafts.flatMap(({ network, asksDriver }) => (asksDriver ? network.driver : [])),
      ...allocationTable.list(store).map(({ plugin }) => plugin),
    ];
    for (const name of new Set(ipam)) wake(`IPAM plugin ${name}`, () => new IpamSync(deps, name));
    for (const name of new Set(drivers)) wake(`network driver ${name}`, () => new DriverSync(deps, name));
    return pruneFailed();
  };
  return {
    name: "plugin requests",
    delayMs: failureTtlMs,
    watches: [draftTable, orderTable, networkTable, retiredTable],
    run,
  };
}
