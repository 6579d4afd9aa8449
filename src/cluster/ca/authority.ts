import { type Clock, type Id, newId, type Random, WeftError } from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import {
  caLifetime,
  keyFingerprint,
  type NodeIdentity,
  type Role,
  signRequest,
} from "../certificates/certificates.ts";
import { createSingleUseToken, parseJoinToken, roleOfToken } from "../certificates/join-token.ts";
import type { TlsPeer } from "../certificates/tls.ts";
import type { ManagerDeps } from "../feature.ts";
import { contestKey, isRival, isUsedElsewhere, recordKey, recordUse } from "../membership/node-keys.ts";
import { addNode, nodeOf } from "../membership/nodes.ts";
import type { JoinRequest, JoinResponse, RenewResponse } from "../protocol.ts";
import {
  type ClusterRecord,
  clusterIn,
  clusterTable,
  fabricIn,
  settingsKey,
} from "../records/cluster-records.ts";
import { votersAmong } from "../records/records.ts";
import { certificatesOf, newTokens } from "./rotation.ts";
import { findToken, singleUseTokenTable, tokenKey } from "./single-use-tokens.ts";

/** The cluster's certificate authority. Validates join tokens and issues node certificates. */
export class Authority {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #random: Random;

  constructor({ store, clock, random }: ManagerDeps) {
    this.#store = store;
    this.#clock = clock;
    this.#random = random;
  }

  /** The cluster's CA bundle (PEM), with the signing CA first. */
  get ca(): string {
    return certificatesOf(this.#cluster.cas).keys.join("\n");
  }

  /** Returns the reusable join token for a role. */
  joinToken(role: Role): string {
    return this.#cluster.tokens[role];
  }

  /** Issues a single-use join token. */
  issueToken(role: Role, ttlMs: number): Promise<string> {
    return this.#store.transact((transaction) => {
      const token = createSingleUseToken(clusterIn(transaction).tokens[role], this.#random);
      const issued = this.#clock.now();
      singleUseTokenTable.put(transaction, tokenKey(transaction, role, token), {
        issued,
        expires: issued + ttlMs,
      });
      return token;
    });
  }

  /**
   * Replaces a role's reusable token, which also revokes its single-use tokens. Existing nodes are
   * unaffected.
   */
  async rotateToken(role: Role): Promise<string> {
    const token = newTokens(this.#cluster.cas, fabricIn(this.#store), this.#random)[role];
    await this.#store.transact((transaction) => {
      const cluster = clusterIn(transaction);
      clusterTable.put(transaction, settingsKey, {
        ...cluster,
        tokens: { ...cluster.tokens, [role]: token },
      });
    });
    return token;
  }

  /** Returns the role a join token grants. Throws INVALID_JOIN_TOKEN or JOIN_TOKEN_REJECTED. */
  roleOfToken(token: string): Role {
    if (parseJoinToken(token).isSingleUse) return findToken(this.#store, token, this.#clock.now()).role;
    return roleOfToken(token, this.#cluster.tokens);
  }

  /**
   * Adds a node to the cluster. `source` is the request's source address. Propagates errors from
   * {@link roleOfToken}, signRequest() and addNode().
   */
  async join(token: string, { SigningRequest, Node }: JoinRequest, source = ""): Promise<JoinResponse> {
    const identity = { id: newId(this.#random), role: this.roleOfToken(token) };
    const { Certificate, certified } = await this.#certify(identity, SigningRequest, source);
    await this.#store.transact((transaction) => {
      if (parseJoinToken(token).isSingleUse)
        singleUseTokenTable.delete(transaction, findToken(transaction, token, this.#clock.now()).key);
      else roleOfToken(token, clusterIn(transaction).tokens); // the token may have been rotated
      addNode(transaction, identity, Node, source, this.#clock);
      recordKey(transaction, identity.id, certified);
    });
    return { Cluster: this.#cluster.id, Node: identity.id, Certificate };
  }

  /**
   * Issues a new certificate with the node's current role. `key` is the key that the node authenticated with.
   * Omit it when this manager renews its own certificate. Throws INVALID_REQUEST, NODE_REMOVED,
   * KEY_ROTATION_IN_PROGRESS, or any error from recordKey().
   */
  async renew(
    { id, key }: Pick<TlsPeer, "id"> & Partial<TlsPeer>,
    signingRequest: string,
    source = "",
  ): Promise<RenewResponse> {
    const { role } = await this.#store.transact((transaction) => nodeOf(transaction, id));
    const { Certificate, certified } = await this.#certify({ id, role }, signingRequest, source);
    await this.#store.transact((transaction) => {
      if (votersAmong([nodeOf(transaction, id)]).length > 0 && key !== undefined)
        throw new WeftError(
          "CERTIFICATE_REJECTED",
          "managers must renew their own certificates. Reconnect this node to a majority of the managers first",
        );
      // The CA was rotated while signing. Abort, so as not to overwrite a certificate that another manager
      // has just issued from the new CA.
      if (certified.issuer !== keyFingerprint(clusterIn(transaction).cas.keys[0].certificate))
        throw new WeftError(
          "KEY_ROTATION_IN_PROGRESS",
          "the CA was rotated during certificate renewal. The node must retry",
        );
      recordKey(transaction, id, certified, key);
    });
    return { Certificate };
  }

  /** Records the source address of a node's request, to help detect stolen keys. Only writes on a change. */
  async recordKeyUse(peer: TlsPeer, source: string): Promise<void> {
    if (isUsedElsewhere(this.#store, peer, source))
      await this.#store.transact((transaction) => recordUse(transaction, peer, source));
    if (isRival(this.#store, peer, source, this.#clock.now()))
      await this.#store.transact((transaction) => contestKey(transaction, peer, source, this.#clock.now()));
  }

  async #certify(identity: NodeIdentity, signingRequest: string, source: string) {
    const { cas, certificateExpiry } = this.#cluster;
    const Certificate = await signRequest(
      cas.keys[0],
      signingRequest,
      identity,
      this.#clock,
      certificateExpiry,
    );
    const signed = this.#clock.now();
    return {
      Certificate,
      certified: {
        key: keyFingerprint(Certificate),
        issuer: keyFingerprint(cas.keys[0].certificate),
        source,
        signed,
        expires: signed + certificateExpiry,
      },
    };
  }

  /**
   * Issues a certificate for a manager's etcd member. It lasts as long as a CA, because renewal requires a
   * working etcd and managers hold the CA key anyway. Throws NOT_A_MANAGER, INVALID_REQUEST or NODE_REMOVED.
   */
  async certifyEtcd(id: Id, signingRequest: string): Promise<RenewResponse> {
    const { role, hostname, address } = await this.#store.transact((transaction) => nodeOf(transaction, id));
    if (role !== "manager")
      throw new WeftError(
        "NOT_A_MANAGER",
        `this operation requires a manager, but node ${hostname} is a worker`,
      );
    return {
      Certificate: await signRequest(
        this.#cluster.cas.keys[0],
        signingRequest,
        { etcdAt: address },
        this.#clock,
        caLifetime,
      ),
    };
  }

  get #cluster(): ClusterRecord {
    return clusterIn(this.#store);
  }
}
