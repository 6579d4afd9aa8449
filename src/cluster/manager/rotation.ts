import { type Clock, type Id, type Random, WeftError } from "../../core/index.ts";
import type { Store, StoreReader } from "../../store/index.ts";
import { type CertificateAuthority, createCa, createJoinToken, keyOf } from "../identity/index.ts";
import type { Heartbeat } from "../protocol.ts";
import {
  type ClusterRecord,
  clusterIn,
  clusterTable,
  type FabricRecord,
  fabricIn,
  fabricTable,
  newSecret,
  settingsKey,
} from "./cluster-records.ts";
import { dropsNext, isSettled, type Keyring, rotated } from "./keyring.ts";
import { hasOtherIssuer, homesOf, issuerOfKey, type TwoAddresses, twoAddressesOf } from "./node-keys.ts";
import { reportedBy } from "./node-status.ts";
import { type NodeRecord, nodeTable } from "./records.ts";

/** How long the nodes use a key, in ms. */
const keyLifetime = 12 * 3_600_000;
/** The shortest time between two changes of the keys, in ms. Packets that are on their way still arrive. */
const keyPause = 3000;
/** How long a manager waits until a node that answers follows a change of the keys, in ms. */
const keyPatience = 3_600_000;
/** How long a manager waits for such a node while somebody outside the cluster may know the keys, in ms. */
const urgentKeyPatience = 20_000;

/** A node that holds up a replacement of the CA. Without `addresses`, it has not followed the last step yet. */
export interface AwaitedNode {
  readonly node: NodeRecord;
  readonly addresses: TwoAddresses | undefined;
}

/** Replaces the cluster's keys and its CA. It takes one step at a time, so that any two nodes still understand each other. */
export class Rotation {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #random: Random;

  constructor(store: Store, clock: Clock, random: Random) {
    this.#store = store;
    this.#clock = clock;
    this.#random = random;
  }

  /** Returns the keys of the cluster, and the nodes that do not follow their last change. */
  keys(): { readonly keyring: Keyring<string>; readonly lagging: readonly NodeRecord[] } {
    const { keyring } = fabricIn(this.#store);
    return {
      keyring,
      lagging: nodeTable
        .list(this.#store)
        .filter(({ id }) => reportedBy(this.#store, id).KeysRevision !== keyring.revision),
    };
  }

  /**
   * Does the next step of a replacement of the keys, if all nodes that answer have followed the last one. Begins a new
   * replacement when the keys are old, when a removed node knows them, or with `isAsked`. Throws KEY_ROTATION_IN_PROGRESS if `isAsked` is set during a replacement.
   */
  async turnKeys(isAlive: (node: Id) => boolean, isAsked = false): Promise<void> {
    const { keyring, lagging } = this.keys();
    const now = this.#clock.now();
    const age = Math.abs(now - keyring.changed); // the clock may have been set back
    const settled = isSettled(keyring);
    if (isAsked && !settled)
      throw new WeftError(
        "KEY_ROTATION_IN_PROGRESS",
        "the keys are being replaced now: see weft cluster keys ls",
      );
    const { areKeysKnown, replacesKnownKeys } = clusterIn(this.#store);
    const patience = areKeysKnown || replacesKnownKeys ? urgentKeyPatience : keyPatience;
    const isDue = settled
      ? isAsked || areKeysKnown || age >= keyLifetime
      : age >= (lagging.some(({ id }) => isAlive(id)) ? patience : keyPause);
    if (!isDue) return;
    await this.#store.transact((transaction) => {
      const fabric = fabricIn(transaction);
      if (fabric.keyring.revision !== keyring.revision) return; // another manager was faster
      fabricTable.put(transaction, settingsKey, {
        ...fabric,
        keyring: rotated(keyring, newSecret(this.#random), now),
      });
      const cluster = clusterIn(transaction);
      if (settled)
        clusterTable.put(transaction, settingsKey, {
          ...cluster,
          areKeysKnown: false,
          replacesKnownKeys: cluster.areKeysKnown,
        });
    });
  }

  /** Returns the nodes that do not trust a new CA yet, or have no certificate from it. None if no CA is being replaced. */
  nodesWithOldCa(reader: StoreReader = this.#store): readonly NodeRecord[] {
    const { cas } = clusterIn(reader);
    if (isSettled(cas)) return [];
    const issuer = keyOf(cas.keys[0].certificate);
    // A thief can send heartbeats in a node's name, so the managers' own record of the certificate has to agree.
    return nodeTable
      .list(reader)
      .filter(
        ({ id }) =>
          reportedBy(reader, id).CasRevision !== cas.revision ||
          (dropsNext(cas) && hasOtherIssuer(reader, id, issuer)),
      );
  }

  /** Returns a node's two addresses if a replacement of the CA waits until a user confirms one. */
  addressesToConfirm(node: Id, reader: StoreReader = this.#store): TwoAddresses | undefined {
    const { cas } = clusterIn(reader);
    if (isSettled(cas)) return undefined;
    // If a thief has renewed the certificate, the node does not hear of the new CA. To take its identity back, it needs managers that
    // still use the old CA. Otherwise only the last step waits, so that the node's new certificate ends the stolen one at once.
    return dropsNext(cas) || homesOf(reader, node).length > 1 ? twoAddressesOf(reader, node) : undefined;
  }

  /** Returns the nodes for which the next step of a replacement of the CA waits. Undefined if no CA is being replaced. */
  awaitedNodes(reader: StoreReader = this.#store): readonly AwaitedNode[] | undefined {
    if (isSettled(clusterIn(reader).cas)) return undefined;
    const behind = new Set(this.nodesWithOldCa(reader).map(({ id }) => id));
    return nodeTable
      .list(reader)
      .map((node) => ({ node, addresses: this.addressesToConfirm(node.id, reader) }))
      .filter(({ node, addresses }) => behind.has(node.id) || addresses !== undefined);
  }

  /**
   * Does the next step of a replacement of the CA, if all nodes have followed the last one, or begins one with `isAsked`. The
   * join tokens change with the CA, and the cluster's keys after it. Throws KEY_ROTATION_IN_PROGRESS if `isAsked` is set during a replacement.
   */
  async turnCa(isAsked = false): Promise<void> {
    const { id, cas } = clusterIn(this.#store);
    const settled = isSettled(cas);
    if (isAsked && !settled) {
      const names = this.awaitedNodes()
        ?.map(({ node }) => node.hostname)
        .join(", ");
      throw new WeftError(
        "KEY_ROTATION_IN_PROGRESS",
        `the CA is being replaced already, and waits for ${names || "its next step"}: see weft doctor`,
      );
    }
    if (settled ? !isAsked : this.awaitedNodes()?.length) return;
    const added = settled ? await createCa(id, this.#clock) : cas.keys[0];
    await this.#store.transact((transaction) => {
      const cluster = clusterIn(transaction);
      if (cluster.cas.revision !== cas.revision) return; // another manager was faster
      if (this.awaitedNodes(transaction)?.length) return; // a renewal has come in between
      const next = rotated(cas, added, this.#clock.now());
      const isNew = next.keys[0] !== cas.keys[0];
      const fabric = fabricIn(transaction);
      clusterTable.put(transaction, settingsKey, {
        ...cluster,
        cas: next,
        areKeysKnown: cluster.areKeysKnown || isSettled(next),
        ...(isNew ? { tokens: newTokens(next, fabric, this.#random) } : {}),
      });
      fabricTable.put(transaction, settingsKey, { ...fabric, cas: certificatesOf(next) });
    });
  }
}

/**
 * Returns what counts of a heartbeat that came with this key of a node. Only a certificate of the new CA can let the old CA go. A node
 * says so after it has restated its addresses, so nothing that a thief has written in its name outlives the old CA.
 */
export function believedHeartbeat(
  reader: StoreReader,
  node: Id,
  heartbeat: Heartbeat,
  key?: string,
): Heartbeat {
  const { cas } = clusterIn(reader);
  if (key === undefined || !dropsNext(cas)) return heartbeat;
  if (issuerOfKey(reader, node, key) === keyOf(cas.keys[0].certificate)) return heartbeat;
  return { ...heartbeat, CasRevision: Math.min(heartbeat.CasRevision, cas.revision - 1) };
}

/** Returns a new join token for each role. A token pins the CA that signs, and says what a host needs to join. */
export function newTokens(
  { keys: [ca] }: Keyring<CertificateAuthority>,
  { dataPort, wireguardSubnet }: Pick<FabricRecord, "dataPort" | "wireguardSubnet">,
  random: Random,
): ClusterRecord["tokens"] {
  const token = () => createJoinToken(ca.certificate, dataPort, random, wireguardSubnet !== undefined);
  return { manager: token(), worker: token() };
}

/** Returns the CAs without their private keys, as all nodes may have them. */
export function certificatesOf(cas: Keyring<CertificateAuthority>): Keyring<string> {
  const [first, ...others] = cas.keys;
  return { ...cas, keys: [first.certificate, ...others.map(({ certificate }) => certificate)] };
}
