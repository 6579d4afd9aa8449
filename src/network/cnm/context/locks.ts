import type { Id } from "../../../core/index.ts";
import { networkOwner, sandboxOwner } from "../plans/owners.ts";
import type { EndpointRecord } from "../records/records.ts";
import type { CnmContext } from "./context.ts";

/** Runs `work` holding the network and sandbox locks. Always lock in this order to avoid deadlock. */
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
  work: (endpoints: readonly EndpointRecord[]) => Promise<T>,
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
