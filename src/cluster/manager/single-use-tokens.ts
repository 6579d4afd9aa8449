// A single-use join token is stored under an HMAC keyed with the reusable token of its role. The store therefore holds
// no usable copy, and rotating the reusable token, directly or with the CA, revokes the role's single-use tokens too.

import { createHmac } from "node:crypto";
import { z } from "zod";
import { WeftError } from "../../core/index.ts";
import { recordOf, type Store, type StoreReader, type Transaction } from "../../store/index.ts";
import { ClusterTable } from "../cluster-table.ts";
import { keyOf, Role } from "../identity/index.ts";
import { Joined } from "../protocol.ts";
import { clusterIn } from "./cluster-records.ts";
import { nodeTable } from "./records.ts";

/** Tokens by {@link tokenKey}. `expires` is in ms since 1970. `joined` is the response to the join that used the token. */
export const singleUseTokenTable = new ClusterTable({
  name: "single-use-tokens",
  schema: recordOf({ expires: z.number(), joined: Joined.optional() }),
  audience: "managers",
});

/** Returns the key of a token's record. */
export function tokenKey(reader: StoreReader, role: Role, token: string): string {
  return createHmac("sha256", clusterIn(reader).tokens[role]).update(token).digest("hex");
}

/** Looks up an unexpired token, used or not. Throws JOIN_TOKEN_REFUSED. */
export function findToken(reader: StoreReader, token: string, now: number) {
  for (const role of Role.options) {
    const key = tokenKey(reader, role, token);
    const record = singleUseTokenTable.get(reader, key);
    if (record !== undefined && now < record.expires) return { key, role, ...record };
  }
  throw refused("has expired or was revoked");
}

/**
 * Marks a token as used by the join that gets `response`. If the same key has already joined with it, the node is
 * retrying after a lost response, and the original response is returned. Throws JOIN_TOKEN_REFUSED.
 */
export function consumeToken(transaction: Transaction, token: string, response: Joined, now: number) {
  const { key, expires, joined } = findToken(transaction, token, now);
  const owner = joined ?? response;
  if (keyOf(owner.Certificate) !== keyOf(response.Certificate)) throw refused("has already been used");
  if (joined === undefined) singleUseTokenTable.put(transaction, key, { expires, joined: response });
  else if (!nodeTable.has(transaction, joined.Node)) throw refused("belongs to a removed node");
  return joined;
}

/** Deletes expired tokens. Starts no transaction if there are none. */
export async function removeExpiredTokens(store: Store, now: number): Promise<void> {
  for (const [key, { expires }] of singleUseTokenTable.entries(store))
    if (expires <= now) await store.transact((transaction) => singleUseTokenTable.delete(transaction, key));
}

function refused(reason: string): WeftError {
  const advice = "get a new one from a manager with `weft cluster join-token --single-use ROLE`";
  return new WeftError("JOIN_TOKEN_REFUSED", `the join token ${reason}: ${advice}`);
}
