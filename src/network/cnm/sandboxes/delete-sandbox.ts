import type { Id } from "../../../core/index.ts";
import type { Applied } from "../../../linux/reconciler/index.ts";
import type { RecordChanges } from "../commit/save.ts";
import { type CnmContext, finishLater } from "../context/context.ts";
import { withAllLocks } from "../context/locks.ts";
import { commitLeave, finishEndpoint } from "../endpoints/remove-endpoint.ts";
import { endpointOwner, sandboxOwner } from "../plans/owners.ts";
import type { ConnectedEndpoint } from "../records/endpoint-state.ts";
import { sandboxOf } from "../records/lookups.ts";
import type { EndpointRecord, SandboxRecord } from "../records/records.ts";

/**
 * Deletes a sandbox and all its endpoints. Resolves once they are no longer visible; the namespace is removed
 * in the background. A committed deletion always completes, at the next startup if necessary. Throws
 * SANDBOX_NOT_FOUND.
 */
export async function deleteSandbox(
  context: CnmContext,
  id: Id,
  kind: "final" | "forced" = "final",
): Promise<void> {
  const { balanced } = await withAllLocks(context, id, async (endpoints) => {
    const committed = commitLeave(context, sandboxDeletion(sandboxOf(context, id), endpoints), kind);
    finishSandboxLater(context, id, endpoints, committed);
    return committed;
  });
  await balanced;
}

/** Returns the records that hide a sandbox and its endpoints from users, and start their removal. */
export function sandboxDeletion(
  sandbox: SandboxRecord,
  endpoints: readonly ConnectedEndpoint[],
): RecordChanges {
  return {
    sandboxes: [{ ...sandbox, state: "deleting" }],
    endpoints: endpoints.map((endpoint) => ({ ...endpoint, state: "leaving", afterLeave: "deleting" })),
  };
}

/** Finishes deleting a sandbox and its endpoints in the background, once their objects are gone from the kernel. */
export function finishSandboxLater(
  context: CnmContext,
  id: Id,
  endpoints: readonly EndpointRecord[],
  commit: Promise<Applied>,
): void {
  for (const endpoint of endpoints)
    finishLater(context, endpointOwner(endpoint.id), commit, () => finishEndpoint(context, endpoint.id));
  finishLater(context, sandboxOwner(id), commit, async () => {
    await context.commit({ removed: { sandboxes: [id] } }, "final");
  });
}
