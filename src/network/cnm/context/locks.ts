// An operation holds the lock of every record that it commits, from the time that it reads it. To avoid deadlock,
// locks are taken in this order: names, networks by ID, a sandbox, an endpoint.

import { deepEqual, type Id } from "../../../core/index.ts";
import type { CommitKind, Committed } from "../commit/commit.ts";
import { endpointOwner, networkOwner, sandboxOwner } from "../plans/owners.ts";
import type { ConnectedEndpoint } from "../records/endpoint-state.ts";
import { sandboxOf } from "../records/lookups.ts";
import type { EndpointRecord, SandboxRecord } from "../records/records.ts";
import { nameKey } from "../records/tables.ts";
import type { CnmContext } from "./context.ts";

/** Runs `work` holding the network and sandbox locks. */
export function withLocks<T>(
  context: CnmContext,
  network: Id,
  sandbox: Id,
  work: () => Promise<T>,
): Promise<T> {
  return context.locks.run(networkOwner(network), () => context.locks.run(sandboxOwner(sandbox), work));
}

/** Runs `work` after locking the sandbox's networks, in ID order, and then the sandbox itself. */
export async function withAllLocks<T>(
  context: CnmContext,
  id: Id,
  work: (endpoints: readonly ConnectedEndpoint[]) => Promise<T>,
): Promise<T> {
  const networks = context.tables.endpointsIn(id).map(({ network }) => networkOwner(network));
  const done = await withKeys(context, networks, () =>
    context.locks.run(sandboxOwner(id), async () => {
      const endpoints = context.tables.endpointsIn(id);
      const isLocked = endpoints.every(({ network }) => networks.includes(networkOwner(network)));
      return isLocked ? { result: await work(endpoints) } : undefined;
    }),
  );
  // If the sandbox joined another network while we waited, retry with that network's lock too.
  return done === undefined ? withAllLocks(context, id, work) : done.result;
}

/** Runs `work` holding several locks of one kind, which it takes in sorted order. */
export function withKeys<T>(
  { locks }: CnmContext,
  keys: readonly string[],
  work: () => Promise<T>,
): Promise<T> {
  const acquire = ([key, ...rest]: readonly string[]): Promise<T> =>
    key === undefined ? work() : locks.run(key, () => acquire(rest));
  return acquire([...new Set(keys)].sort());
}

/** Runs `work` while nothing else can take these network or container names. */
export function withNameLocks<T>(
  context: CnmContext,
  of: "network" | "container",
  names: readonly string[],
  work: () => Promise<T>,
): Promise<T> {
  return withKeys(
    context,
    names.map((name) => `name of ${of} ${nameKey(name)}`),
    work,
  );
}

/**
 * Commits a change to an endpoint's latest record, if there still is one. A disconnect finishes in the background
 * without the network's lock, so anything that may overlap with it must use this.
 */
export function updateEndpoint(
  context: CnmContext,
  id: Id,
  change: (endpoint: EndpointRecord) => EndpointRecord,
  kind: CommitKind,
): Promise<Committed> {
  return context.locks.run(endpointOwner(id), () => {
    const endpoint = context.tables.endpoints.get(id);
    return context.commit({ endpoints: endpoint ? [change(endpoint)] : [] }, kind);
  });
}

/** A sandbox and its connected endpoints. */
export interface SandboxRecords {
  readonly sandbox: SandboxRecord;
  readonly endpoints: readonly ConnectedEndpoint[];
}

/** Commits a change to a sandbox and its endpoints atomically, with all their locks. Throws SANDBOX_NOT_FOUND. */
export async function changeSandbox(
  context: CnmContext,
  id: Id,
  change: (current: SandboxRecords) => SandboxRecords | Promise<SandboxRecords>,
): Promise<void> {
  const { balanced } = await withAllLocks(context, id, async (current) => {
    const previous = { sandbox: sandboxOf(context, id), endpoints: current };
    const next = await change(previous);
    const { sandbox, endpoints } = deepEqual(next, previous) ? previous : next;
    return context.commit({ sandboxes: [sandbox], endpoints });
  });
  await balanced;
}
