// A signature of the CA is not enough to act as a node: the managers record each node's public key, and accept only that key. So a
// stolen key ends when the node gets a new certificate, and a stolen key of the CA cannot make a node's certificate.

import { z } from "zod";
import { type Id, WeftError } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { arrayOf, recordOf } from "../../core/store/index.ts";
import type { TlsPeer } from "../certificates/index.ts";
import { ClusterTable } from "../records/cluster-table.ts";
import { advertisedAddressOf, type NodeRecord, nodeTable } from "../records/records.ts";

/** A public key for which a node has got a certificate. */
const CertifiedKey = recordOf({
  /** See keyOf(), or {@link anyKey}. */
  key: z.string(),
  /** The address from which the request came. Empty for a manager's own. */
  source: z.string(),
  /** The key of the CA that has signed; see keyOf(). */
  issuer: z.string(),
  /** Times of the signature and of the certificate's end, in ms since 1970. */
  signed: z.number(),
  expires: z.number(),
  /** Another address at which this key or an earlier one was certified or used. Each key inherits it, until {@link confirmAddress}. */
  alsoAt: z.string().optional(),
  /** Set on the latest key if two machines claim the node; see {@link isRival}. No key counts any more then. */
  isContested: z.literal(true).optional(),
});
export type CertifiedKey = z.infer<typeof CertifiedKey>;

/** Stands for every key that the managers have not recorded; see {@link openKeys}. */
const anyKey = "*";
/** How long a key counts after the next one was certified, in ms. The node's requests that are under way still have it. */
const overlapMs = 10_000;
/** The most valid certificates of a node. The managers must remember all their keys, to give the node back its identity. */
const maxKeys = 100;
/** The most addresses at which a node has got them. */
const maxHomes = 4;
/** A manager reaches its own server at these addresses. */
export const loopback = ["127.0.0.1", "::1"];

/** Each node's keys, the oldest first. */
export const nodeKeysTable = new ClusterTable({
  name: "node-keys",
  schema: arrayOf(CertifiedKey),
  audience: "managers",
  deleteWithNode: true,
});

function keysOf(reader: StoreReader, node: Id): readonly CertifiedKey[] {
  return nodeKeysTable.get(reader, node) ?? [];
}

function changeLatest(transaction: Transaction, node: Id, fields: Partial<CertifiedKey>): void {
  const keys = keysOf(transaction, node);
  const latest = keys.at(-1);
  if (latest !== undefined) nodeKeysTable.put(transaction, node, keys.with(-1, { ...latest, ...fields }));
}

/** Returns the record of a key. */
function findKey(keys: readonly CertifiedKey[], key: string): CertifiedKey | undefined {
  return keys.find((one) => one.key === key) ?? keys.findLast((one) => one.key === anyKey);
}

/**
 * Lets any key of a node count as its latest one, because a backup may not know that key. The node's address stays in the record, so a
 * thief who renews first is still told from the node.
 */
export function openKeys(transaction: Transaction, node: NodeRecord): void {
  const [id, address] = [node.id, advertisedAddressOf(node)];
  const isManagers = keysOf(transaction, id).at(-1)?.source === "";
  changeLatest(
    transaction,
    id,
    isManagers ? { key: anyKey, source: address, alsoAt: undefined } : { key: anyKey },
  );
}

/** Returns the address at which a node got its key. Undefined if the key is not recorded. */
export function sourceOfKey(reader: StoreReader, { id, key }: TlsPeer): string | undefined {
  return findKey(keysOf(reader, id), key)?.source;
}

/**
 * Returns the addresses at which a node got its keys, the oldest first. It has a quota at each of them. After a theft, the node has to
 * take its identity back from one of them, however long it was off, and the thief must not be able to use up that quota.
 */
export function homesOf(reader: StoreReader, node: Id): readonly string[] {
  return sourcesOf(keysOf(reader, node));
}

function sourcesOf(keys: readonly CertifiedKey[]): readonly string[] {
  return [...new Set(keys.map(({ source }) => source))].filter((source) => source !== "");
}

/**
 * Returns whose quota a node uses at an address. `homes` is the result of {@link homesOf}. The name has no address in it, so a node
 * gets no more quotas by using more addresses.
 */
export function holderAt(node: Id, address: string, homes: readonly string[]): string {
  return homes.includes(address) ? `${node} at home ${homes.indexOf(address)}` : `${node} elsewhere`;
}

/** A node has got its latest key at the address `latest`, and a machine at `other` has had one of its keys too. */
export interface TwoAddresses {
  readonly latest: string;
  readonly other: string;
}

/**
 * Returns the addresses of a node whose keys were in two places. The managers cannot tell a move from a theft. A thief may be at the
 * node's former address, and may keep the node silent. So only a user can say which machine is the node; see {@link confirmAddress}.
 */
export function twoAddressesOf(reader: StoreReader, node: Id): TwoAddresses | undefined {
  const { source = "", alsoAt } = keysOf(reader, node).at(-1) ?? {};
  return source === "" || alsoAt === undefined ? undefined : { latest: source, other: alsoAt };
}

/** Whether a node's latest key comes from another address than its own, and the records do not say so yet. */
export function isUsedElsewhere(reader: StoreReader, { id, key }: TlsPeer, source: string): boolean {
  const keys = keysOf(reader, id);
  const latest = keys.at(-1);
  if (latest === undefined || latest !== findKey(keys, key) || latest.alsoAt !== undefined) return false;
  if (loopback.includes(source) && nodeTable.get(reader, id)?.role === "manager") return false;
  return latest.source !== "" && latest.source !== source;
}

/** Records the address if {@link isUsedElsewhere} is true. */
export function recordUse(transaction: Transaction, peer: TlsPeer, source: string): void {
  if (isUsedElsewhere(transaction, peer, source)) changeLatest(transaction, peer.id, { alsoAt: source });
}

/**
 * Records a user's word that the machine at `address` is the node. The keys from other addresses can no longer take the identity back.
 * Throws INVALID_REQUEST if the latest key went elsewhere, because a thief may have renewed it since the user looked. Throws
 * CERTIFICATE_REPLACED if no key of the node counts any more.
 */
export function confirmAddress(transaction: Transaction, node: Id, address: string): void {
  const keys = keysOf(transaction, node);
  if (keys.at(-1)?.isContested) throw contested();
  if (keys.at(-1)?.source !== address)
    throw new WeftError(
      "INVALID_REQUEST",
      `the node's latest certificate was not issued to ${address}. See weft node ls`,
    );
  nodeKeysTable.put(
    transaction,
    node,
    keys.filter(({ source }) => source === address).map(({ alsoAt: _, ...key }) => key),
  );
}

/** Whether the managers refuse all keys of a node, because two machines claim it. */
export function isContested(reader: StoreReader, node: Id): boolean {
  return keysOf(reader, node).at(-1)?.isContested === true;
}

/** Whether another CA than this one has signed a node's latest key. `issuer` is the CA's key. */
export function hasOtherIssuer(reader: StoreReader, node: Id, issuer: string): boolean {
  return (keysOf(reader, node).at(-1)?.issuer ?? issuer) !== issuer;
}

/** Throws CERTIFICATE_REPLACED if a node has got a later key than this one, however short a time ago. */
export function checkLatestKey(reader: StoreReader, node: Id, key: string): void {
  const keys = keysOf(reader, node);
  if (findKey(keys, key) !== keys.at(-1)) throw replaced();
}

/** Returns the key of the CA that has signed a key of a node. Undefined if the key is not recorded. */
export function issuerOfKey(reader: StoreReader, node: Id, key: string): string | undefined {
  return findKey(keysOf(reader, node), key)?.issuer;
}

/** Throws CERTIFICATE_REPLACED unless the peer has its node's latest key. After a restore, any key counts until the next renewal. */
export function checkKey(reader: StoreReader, { id, key }: TlsPeer, now: number): void {
  const keys = keysOf(reader, id);
  if (keys.at(-1)?.isContested) throw contested();
  if (!counts(keys, key, now)) throw replaced();
}

function counts(keys: readonly CertifiedKey[], key: string, now: number): boolean {
  const [latest, previous] = keys.toReversed();
  const record = findKey(keys, key);
  if (latest === undefined || record === latest) return true;
  return record !== undefined && record === previous && Math.abs(now - latest.signed) < overlapMs;
}

/**
 * Whether a machine at `source` has a replaced key of a worker, and may be the worker as well as the holder of the latest key. The
 * address at which the stolen key was certified usually tells the node from the thief, but not if the node has moved since.
 */
export function isRival(reader: StoreReader, { id, key }: TlsPeer, source: string, now: number): boolean {
  const keys = keysOf(reader, id);
  const latest = keys.at(-1);
  if (latest === undefined || latest.isContested || counts(keys, key, now)) return false;
  const home = findKey(keys, key)?.source;
  if (source === latest.source || source === home) return false; // the node itself, or the owner that takes its identity back
  const node = nodeTable.get(reader, id);
  if (node?.role !== "worker") return false;
  return source === node.address || (home !== undefined && home !== latest.source);
}

/** Ends all keys of a worker if {@link isRival} is true. A wrong guess would give the node's secrets to the thief for good. */
export function contestKey(transaction: Transaction, peer: TlsPeer, source: string, now: number): void {
  if (isRival(transaction, peer, source, now)) changeLatest(transaction, peer.id, { isContested: true });
}

/**
 * Records a node's new key. `proved` is the key with which the node asks, or undefined if it joins or is this manager itself.
 * Throws CERTIFICATE_REPLACED and QUOTA_EXCEEDED.
 *
 * If two machines have a node's key, the first to ask gets the next certificate. But the machine that got the stolen key takes the
 * identity back, and everything that the thief has got since then ends.
 */
export function recordKey(transaction: Transaction, node: Id, next: CertifiedKey, proved?: string): void {
  const keys = keysOf(transaction, node);
  const latest = keys.at(-1);
  if (latest?.isContested && proved !== undefined) throw contested();
  // The answer was lost, and the same machine asks again. Anybody else would get a certificate of a new CA for a stolen key.
  if (latest?.key === next.key && latest.source === next.source && proved !== next.key) {
    changeLatest(transaction, node, { ...next, signed: latest.signed });
    return;
  }
  // With a former key as its new one, a thief would become the machine that got that key.
  if (proved !== undefined && keys.some(({ key }) => key === next.key)) throw replaced();
  const record = proved === undefined ? latest : findKey(keys, proved);
  const isOwner = record?.source === next.source && latest?.source !== next.source;
  if (record !== latest && !isOwner) throw replaced();
  const earlier = record === undefined ? [] : keys.slice(0, keys.indexOf(record) + 1);
  const alsoAt = [latest?.source, latest?.alsoAt].find((one) => one && one !== next.source);
  const kept = stillValid([...earlier, { ...next, alsoAt }], next.signed);
  if (proved !== undefined && (kept.length > maxKeys || sourcesOf(kept).length > maxHomes))
    throw new WeftError(
      "QUOTA_EXCEEDED",
      `this node has reached the limit of ${maxKeys} valid certificates or ${maxHomes} source addresses. Remove the node and rejoin`,
    );
  nodeKeysTable.put(transaction, node, kept.slice(-maxKeys));
}

/** Leaves out the keys whose certificates have expired, or whose CA is gone. A cluster trusts two CAs at most. */
function stillValid(keys: readonly CertifiedKey[], now: number): readonly CertifiedKey[] {
  const issuers = [...new Set(keys.map(({ issuer }) => issuer))].slice(-2);
  return keys.filter(({ issuer, expires }) => expires > now && issuers.includes(issuer));
}

function replaced(): WeftError {
  return new WeftError(
    "CERTIFICATE_REPLACED",
    "this node's certificate was renewed by another machine with a copy of its key. Run weft node rm --force on a manager, then rejoin",
  );
}

function contested(): WeftError {
  return new WeftError(
    "CERTIFICATE_REPLACED",
    "two machines hold keys for this node, and the managers cannot determine which is legitimate. Run weft node rm --force on a manager, then rejoin",
  );
}
