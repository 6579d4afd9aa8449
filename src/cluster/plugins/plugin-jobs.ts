import type { Job, Jobs } from "../../core/index.ts";
import type { LeaderJob } from "../feature.ts";
import { networkTable, retiredTable } from "../manager/records.ts";
import { DriverWork } from "./driver-work.ts";
import { IpamWork } from "./ipam-work.ts";
import type { PluginParts } from "./plugin-parts.ts";
import { allocationTable, draftTable, orderTable, poolLeaseTable } from "./records.ts";

/** How often the leader looks for what it can give back to a plugin, in ms. */
const giveBackEveryMs = 2000;
/** A failed order is deleted after this time, in ms. The manager that has waited for it has ended then. */
const failedForMs = 10_000;

/** Returns the leader's job that runs one further job for each plugin in use. So a plugin that hangs holds up no other. */
export function pluginJob(parts: PluginParts, jobs: Jobs): LeaderJob {
  const { store, clock } = parts.manager;
  const running = new Map<string, Job>();
  const wake = (name: string, newWork: () => IpamWork | DriverWork) => {
    if (running.has(name)) return running.get(name)?.wake();
    const [job, work] = [jobs.add(name), newWork()];
    running.set(name, job);
    void job.repeat({ pauseMs: giveBackEveryMs }, () => work.run());
  };
  let failed = new Map<string, number>();
  const forgetFailed = async () => {
    const now = clock.monotonic();
    const all = [...draftTable.entries(store), ...orderTable.entries(store)];
    failed = new Map(all.filter(([, { failure }]) => failure).map(([key]) => [key, failed.get(key) ?? now]));
    const old = [...failed].filter(([, since]) => now - since >= failedForMs);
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
    for (const name of new Set(ipam)) wake(`IPAM plugin ${name}`, () => new IpamWork(parts, name));
    for (const name of new Set(drivers)) wake(`network driver ${name}`, () => new DriverWork(parts, name));
    return forgetFailed();
  };
  return {
    name: "orders for plugins",
    pauseMs: failedForMs,
    watches: [draftTable, orderTable, networkTable, retiredTable],
    run,
  };
}
