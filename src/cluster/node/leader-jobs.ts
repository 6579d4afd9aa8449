import type { Controller } from "../../cnm/index.ts";
import type { Id, Jobs } from "../../core/index.ts";
import type { EtcdProcess } from "../etcd/etcd-process.ts";
import { keepMembers } from "../etcd/members.ts";
import type { LeaderJob } from "../feature.ts";
import { leaderOf, leaderTable, settingsKey } from "../manager/cluster-records.ts";
import type { Manager } from "../manager/manager.ts";
import { removeExpiredTokens } from "../manager/single-use-tokens.ts";
import { pluginJob } from "../plugins/plugin-jobs.ts";
import { endpointJobs } from "../wireguard/seen-endpoints.ts";
import type { WireguardPeers } from "../wireguard/wireguard-peers.ts";
import { etcdOf } from "./member-record.ts";
import type { NodeLog } from "./node-log.ts";
import type { NodeRecords } from "./node-records.ts";

/** The parts of a node that the cluster's own jobs of a leader use. */
export interface LeaderParts {
  readonly records: NodeRecords;
  readonly controller: Pick<Controller, "drivers">;
  readonly log: NodeLog;
  readonly etcd: Pick<EtcdProcess, "client">;
  readonly wireguard: WireguardPeers;
  /** Whether gossip hears a node. */
  readonly isAlive: (node: Id) => boolean;
}

/** How often the leader looks at the keys and the CA, and at etcd's members, in ms. */
const checkKeysEveryMs = 1000;
const checkMembersEveryMs = 500;
/** How long new keys wait for a node that is down, in ms. */
const waitForDownNodeMs = 45_000;

/** Runs the leader's jobs of the cluster and of its features, until `jobs` ends. */
export function lead(manager: Manager, parts: LeaderParts, jobs: Jobs): void {
  // A record that a feature cannot read must not keep the daemon from starting, nor the other jobs from running.
  for (const feature of manager.features)
    void jobs
      .add("the leader's jobs")
      .retry({ pauseMs: 1000 }, () => run(manager, feature.leaderJobs?.(manager, jobs.signal) ?? [], jobs));
  const plugins = pluginJob({ manager, drivers: parts.controller.drivers, log: parts.log }, jobs);
  run(manager, [...ownJobs(manager, parts), plugins, ...endpointJobs(manager, parts.wireguard)], jobs);
}

function run(manager: Manager, leaderJobs: readonly LeaderJob[], jobs: Jobs): void {
  for (const leaderJob of leaderJobs) {
    const job = jobs.add(leaderJob.name);
    for (const table of leaderJob.watches ?? [])
      jobs.signal.addEventListener(
        "abort",
        table.watch(manager.store, () => job.wake()),
      );
    void job.repeat(leaderJob, () => leaderJob.run(job));
  }
}

function ownJobs(manager: Manager, { records, etcd, isAlive }: LeaderParts): readonly LeaderJob[] {
  // If the keys went on without a node that is silent only for a while, its containers would lose packets.
  const heard = new Map<Id, number>();
  const turnKeys = () => {
    const now = manager.clock.monotonic();
    for (const { id } of records.nodes)
      if (isAlive(id) || !heard.has(id) || manager.statusOf(id).state !== "down") heard.set(id, now);
    return manager.rotation.turnKeys((node) => now - (heard.get(node) ?? now) < waitForDownNodeMs);
  };
  const followRoles = async () => {
    const member = records.joined;
    if (etcdOf(member) !== undefined)
      await keepMembers(manager.store, etcd.client, member.node, member.manager.port);
  };
  const announce = async () => {
    const { node } = records.joined;
    if (leaderOf(manager.store) !== node)
      await manager.store.transact((transaction) => leaderTable.put(transaction, settingsKey, { node }));
  };
  return [
    { name: "record of the leader", pauseMs: checkKeysEveryMs, run: announce },
    { name: "keys", pauseMs: checkKeysEveryMs, run: turnKeys },
    { name: "CA", pauseMs: checkKeysEveryMs, run: () => manager.rotation.turnCa() },
    { name: "tokens", pauseMs: 60_000, run: () => removeExpiredTokens(manager.store, manager.clock.now()) },
    // etcd refuses steps for some seconds after each change of its members, and a user waits for them.
    { name: "members of etcd", pauseMs: checkMembersEveryMs, longestPauseMs: 1000, run: followRoles },
  ];
}
