// An operation holds the lock of every record that it commits, from the time that it reads it. To avoid deadlock,
// locks are taken in this order: a name, networks by ID, a sandbox, an endpoint.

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
  const networks = [...new Set(context.tables.endpointsIn(id).map(({ network }) => network))].sort();
  const inner = () =>
    context.locks.run(sandboxOwner(id), async () => {
      const endpoints = context.tables.endpointsIn(id);
      const unlocked = endpoints.some(({ network }) => !networks.includes(network));
      return unlocked ? undefined : { result: await work(endpoints) };
    });
  const acquire = ([network, ...others]: readonly Id[]): ReturnType<typeof inner> =>
    network === undefined ? inner() : context.locks.run(networkOwner(network), () => acquire(others));
  const done = await acquire(networks);
  // If the sandbox joined another network while we waited, retry with that network's lock too.
  return done === undefined ? withAllLocks(context, id, work) : done.result;
}

/** Runs `work` while nothing else can take a network or container name. */
export function withNameLock<T>(
  { locks }: CnmContext,
  of: "network" | "container",
  name: string,
  work: () => Promise<T>,
): Promise<T> {
  return locks.run(`name of ${of} ${nameKey(name)}`, work);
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
