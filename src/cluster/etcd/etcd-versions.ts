// An etcd cluster runs at the minor version of its oldest member, and its data never returns to an earlier one.
// etcd refuses to start below that version. It supports one minor version above it, but doesn't enforce that
// limit: a 3.6 member makes every 3.4 member of its cluster crash. So weft checks before it starts a member.

import { type Id, isOlder } from "../../core/index.ts";
import type { NodeRecord } from "../records/records.ts";

export type EtcdHost = Pick<NodeRecord, "id" | "hostname" | "etcdVersion">;

/** The oldest release that each minor version can follow, if not any of the previous one (etcd.io/docs/v3.7/upgrades). */
const prerequisites: Readonly<Record<string, string>> = { "3.6": "3.5.26", "3.7": "3.6.11" };

/** Returns 3.5 for 3.5.16, or 3.4 with a `step` of -1. */
export function minorOf(version: string, step = 0): string {
  const [major, minor] = version.split(".");
  return `${major}.${Number(minor) + step}`;
}

/**
 * Explains why a node can't run etcd `version` in a cluster with these members, and what to install. Returns
 * undefined if it can. A member may always keep its minor version. Unknown versions are ignored.
 */
export function etcdConflict(
  node: Id,
  version: string | undefined,
  members: readonly EtcdHost[],
): string | undefined {
  const known = members.flatMap(({ etcdVersion, ...host }) => (etcdVersion ? { ...host, etcdVersion } : []));
  const [oldest] = known.toSorted((a, b) => (isOlder(a.etcdVersion, b.etcdVersion) ? -1 : 1));
  if (version === undefined || oldest === undefined) return undefined;
  if (known.some(({ id, etcdVersion }) => id === node && minorOf(etcdVersion) === minorOf(version)))
    return undefined;
  const current = minorOf(oldest.etcdVersion);
  const cluster = `the cluster's etcd ${oldest.etcdVersion} (on ${oldest.hostname}). Install etcd ${current} instead`;
  if (isOlder(version, current)) return `etcd ${version} is older than ${cluster}`;
  const required = prerequisites[minorOf(version)] ?? minorOf(version, -1);
  if (!isOlder(oldest.etcdVersion, required)) return undefined;
  return `etcd ${version} is too new for ${cluster}, or first upgrade every manager to ${required} or later`;
}
