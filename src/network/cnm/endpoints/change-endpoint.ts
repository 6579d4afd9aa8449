import { compact, deepEqual, type Id } from "../../../core/index.ts";
import type { Backend } from "../../load-balancer/index.ts";
import { reportIfFailed } from "../commit/apply.ts";
import type { Committed } from "../commit/commit.ts";
import type { RecordChanges } from "../commit/save.ts";
import type { CnmContext } from "../context/context.ts";
import { followDisabledIpv6 } from "../host-facts/changed-facts.ts";
import { endpointOwner, networkOwner } from "../plans/owners.ts";
import { canReceiveIpv6 } from "../plans/services/mesh-ipv6.ts";
import { isConnected } from "../records/endpoint-state.ts";
import { endpointOf } from "../records/lookups.ts";
import type { EndpointRecord } from "../records/records.ts";

/** Makes a connected endpoint a service backend, or updates it. See Endpoint.setBackend(). */
export function setBackend(context: CnmContext, id: Id, requested: Backend): Promise<void> {
  return withEndpoint(context, id, async (endpoint) => {
    if (!isConnected(endpoint)) return undefined;
    const { join } = endpoint;
    // Decide once, even if the service has no ports yet: publishing one doesn't replace the task.
    const needsSourceNat = join.backend
      ? join.backend.needsSourceNat
      : !canRouteReplies(context, join.sandbox);
    const acceptsIpv6 = requested.acceptsIpv6 && canReceiveIpv6(context, endpoint);
    const backend: Backend = {
      ...requested,
      ...compact({ acceptsIpv6 }),
      ...(needsSourceNat && { needsSourceNat }),
    };
    if (deepEqual(backend, join.backend)) return undefined;

    // A task gets its first traffic only if its rules load. After that, a broken sandbox must not block draining.
    const changes = { endpoints: [{ ...endpoint, join: { ...join, backend } }] };
    if (backend.weight > 0 && (join.backend === undefined || join.backend.isStarting))
      return admitBackend(context, id, changes);
    const committed = await context.commit(changes, "final");
    reportIfFailed(context, "services", committed);
    return committed;
  });
}

/** Commits a backend that is ready for traffic. No load balancer uses it unless the commit succeeds. */
async function admitBackend(context: CnmContext, id: Id, changes: RecordChanges): Promise<Committed> {
  const { unconfirmedBackends } = context;
  unconfirmedBackends.add(id);
  try {
    return await context.commit(changes, "atomic", async () => void unconfirmedBackends.delete(id));
  } finally {
    unconfirmedBackends.delete(id);
  }
}

/** Runs `change` with the endpoint's locks, and then waits for the load balancers. */
async function withEndpoint(
  context: CnmContext,
  id: Id,
  change: (endpoint: EndpointRecord) => Promise<Committed | undefined>,
): Promise<void> {
  const { locks } = context;
  const found = endpointOf(context, id);
  await followDisabledIpv6(context, [found]); // before the addresses are published again
  const committed = await locks.run(networkOwner(found.network), () =>
    locks.run(endpointOwner(id), async () => change(endpointOf(context, id))),
  );
  await committed?.balanced;
}

/** The mesh's return path rewrites frames in the egress hook, which newer kernels forbid in a user namespace. */
function canRouteReplies({ tables, facts }: CnmContext, sandbox: Id): boolean {
  return (
    !tables.sandboxes.get(sandbox)?.userNamespace && facts.missingFeature("nftables egress") === undefined
  );
}
