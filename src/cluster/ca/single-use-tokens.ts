// The store holds only an HMAC of each single-use join token, never the token itself. The HMAC key is the
// role's reusable token. Rotating the reusable token, directly or as part of a CA rotation, therefore also
// revokes the role's single-use tokens.

import { createHmac } from "node:crypto";
import { z } from "zod";
import { WeftError } from "../../core/index.ts";
import { recordOf, type Store, type StoreReader } from "../../core/store/index.ts";
import { Role } from "../certificates/index.ts";
import { clusterIn } from "../records/cluster-records.ts";
import { ClusterTable } from "../records/cluster-table.ts";

/** A token's lifetime, in Unix ms. */
const TokenRecord = recordOf({ issued: z.number(), expires: z.number() });
/** How far the issuing manager's clock may be ahead. */
const clockSkewMs = 3_600_000;

/** A token issued in the future is invalid, or a wrong clock could extend its lifetime by years. */
function isValid({ issued, expires }: z.infer<typeof TokenRecord>, now: number): boolean {
  return issued - clockSkewMs <= now && now < expires;
}

/** Unused tokens, keyed by {@link tokenKey}. */
export const singleUseTokenTable = new ClusterTable({
  name: "single-use-tokens",
  schema: TokenRecord,
  audience: "managers",
});

export function tokenKey(reader: StoreReader, role: Role, token: string): string {
  return createHmac("sha256", clusterIn(reader).tokens[role]).update(token).digest("hex");
}

/** Looks up an unexpired token. Throws JOIN_TOKEN_REJECTED. */
export function findToken(reader: StoreReader, token: string, now: number) {
  for (const role of Role.options) {
    const key = tokenKey(reader, role, token);
    const record = singleUseTokenTable.get(reader, key);
    if (record !== undefined && isValid(record, now)) return { key, role };
  }
  throw new WeftError(
    "JOIN_TOKEN_REJECTED",
    "the join token has already been used, has expired or was revoked. Run `weft cluster join-token --single-use ROLE` on a manager to get a new one",
  );
}

/** Deletes expired tokens. Starts no transaction if there are none. */
export async function removeExpiredTokens(store: Store, now: number): Promise<void> {
  for (const [key, record] of singleUseTokenTable.entries(store))
    if (!isValid(record, now))
      await store.transact((transaction) => singleUseTokenTable.delete(transaction, key));
}
