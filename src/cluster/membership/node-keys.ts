// A CA signature is not enough to act as a node: managers record each node's public key and accept only the
// latest one. Renewing a certificate therefore revokes the previous one.

import * as z from "zod";
import { type Id, WeftError } from "../../core/index.ts";
import { recordOf, type StoreReader, type Transaction } from "../../core/store/index.ts";
import type { TlsPeer } from "../certificates/index.ts";
import { ClusterTable } from "../records/cluster-table.ts";

const NodeKey = recordOf({
  /** See keyFingerprint(). Unset after a restore, when any key is accepted until the next renewal. */
  key: z.string().optional(),
  /** The key that this one replaced. */
  previous: z.string().optional(),
  /** The address that requested the certificate, for clone detection. Empty for a manager's own. */
  source: z.string(),
  /** When the certificate was issued, in Unix ms. */
  issued: z.number(),
  /** The latest expiry of any of the node's certificates, in Unix ms. A slow clock cannot shorten it. */
  renewableUntil: z.number(),
});
export type NodeKey = z.infer<typeof NodeKey>;

/** How long the previous key stays valid, so that in-flight requests can finish. */
const overlapMs = 10_000;

export const nodeKeyTable = new ClusterTable({
  name: "node-keys",
  schema: NodeKey,
  audience: "managers",
  deleteWithNode: true,
});

/** Accepts any of a node's keys until it renews, because its current key may be newer than a backup. */
export function forgetKey(transaction: Transaction, node: Id): void {
  const record = nodeKeyTable.get(transaction, node);
  if (record !== undefined) nodeKeyTable.put(transaction, node, { ...record, key: undefined });
}

/** Throws CERTIFICATE_REPLACED unless the peer has its node's current key. `now` is in Unix ms. */
export function checkKey(reader: StoreReader, peer: Pick<TlsPeer, "id" | "key">, now: number): void {
  const { key = peer.key, previous, issued = 0 } = nodeKeyTable.get(reader, peer.id) ?? {};
  const isInOverlap = peer.key === previous && Math.abs(now - issued) < overlapMs;
  if (peer.key !== key && !isInOverlap) throw replaced();
}

/**
 * Records a node's new key. `proven` is the key that the node authenticated with, unless it is joining or is
 * this manager. Throws CERTIFICATE_REPLACED if that key is not current, except that the previous key may
 * repeat the last renewal, whose response may have been lost.
 */
export function recordKey(transaction: Transaction, node: Id, next: NodeKey, proven?: string): void {
  const current = nodeKeyTable.get(transaction, node);
  const isRetry = next.key === current?.key && proven === current?.previous;
  if (proven !== undefined && proven !== (current?.key ?? proven) && !isRetry) throw replaced();
  nodeKeyTable.put(transaction, node, {
    ...next,
    previous: proven ?? current?.key,
    issued: isRetry && current !== undefined ? current.issued : next.issued, // a retry must not extend the overlap
    renewableUntil: Math.max(next.renewableUntil, current?.renewableUntil ?? 0),
  });
}

function replaced(): WeftError {
  return new WeftError(
    "CERTIFICATE_REPLACED",
    "the node used a certificate that has since been replaced, so its key was copied or restored from an old backup. Run weft node rm --force on a manager, then rejoin",
  );
}
