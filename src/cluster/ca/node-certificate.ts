import { type Clock, deepEqual, isWeftError, type Job } from "../../core/index.ts";
import {
  createSigningRequest,
  isSignedBy,
  type NodeCredentials,
  renewalTime,
  roleIn,
} from "../certificates/index.ts";
import type { ManagerRole } from "../node/manager-role.ts";
import { etcdOf } from "../records/member-record.ts";
import type { NodeRecords } from "../records/node-records.ts";
import type { Managers } from "../rpc/managers.ts";
import { managerRoutes } from "../rpc/routes.ts";

export interface NodeCertificateInit {
  readonly records: NodeRecords;
  readonly managers: Managers;
  readonly role: ManagerRole;
  /**
   * The heartbeat job. It fails with CERTIFICATE_REPLACED if another host renewed this node's certificate.
   */
  readonly heartbeats: Job;
  readonly clock: Clock;
}

/** Keeps this node's certificate current. */
export class NodeCertificate {
  readonly #init: NodeCertificateInit;
  /** The latest CA revision for which this node has a certificate. */
  casRevision = 0;
  /** When renewal is due, in Unix ms. */
  #renewAt = 0;
  /** The state seen by the last `reconcile()`, used to skip the check when nothing has changed. */
  #inputs: object | undefined;

  constructor(init: NodeCertificateInit) {
    this.#init = init;
  }

  /**
   * Updates the trusted CAs. Renews the certificate if renewal is due, if its CA or role is outdated, or if
   * someone used a stolen key to replace it. Propagates store and manager errors.
   */
  async reconcile(): Promise<void> {
    const { clock, records, heartbeats, managers, role } = this.#init;
    const { own, fabric, joined: member } = records;
    const cas = fabric?.cas;
    const inputs = {
      cas: cas?.revision,
      role: own?.role,
      address: own?.address,
      etcd: etcdOf(member)?.member,
    };
    const isReplaced =
      member.renewal !== undefined || isWeftError(heartbeats.failure, "CERTIFICATE_REPLACED");
    if (deepEqual(inputs, this.#inputs) && clock.now() < this.#renewAt && !isReplaced) return;
    const ca = cas?.keys.join("\n") ?? member.credentials.ca;
    const { certificate } = member.credentials;
    const isCurrent =
      !isReplaced &&
      clock.now() < renewalTime(certificate) &&
      (own === undefined || (isSignedBy(certificate, ca) && roleIn(certificate) === own.role));
    // Trust the new CAs before renewing. Managers may already be using the new CA if an attacker advanced the
    // rotation with forged heartbeats.
    if (ca !== member.credentials.ca)
      await records.putMember({ ...records.joined, credentials: { ...member.credentials, ca } });
    const credentials = { ...(isCurrent ? member.credentials : await this.#renew()), ca };
    if (!isCurrent) await records.putMember({ ...records.joined, credentials, renewal: undefined });
    await role.renew();
    if (!isCurrent) {
      heartbeats.succeed();
      managers.reconnect(); // the record stream still uses the old key
    }
    this.#inputs = inputs;
    this.casRevision = cas?.revision ?? 0;
    this.#renewAt = renewalTime(credentials.certificate);
  }

  async #renew(): Promise<Omit<NodeCredentials, "ca">> {
    const { records, role, managers } = this.#init;
    const renewal = records.joined.renewal ?? (await createSigningRequest());
    if (records.joined.renewal === undefined) await records.putMember({ ...records.joined, renewal });
    // A manager signs its own certificate, so that it can recover even if the old one expired while it was
    // offline.
    const { Certificate } = await (role.manager?.authority.renew(
      { id: records.joined.node },
      renewal.request,
    ) ?? managers.call(managerRoutes.renew, { SigningRequest: renewal.request }));
    return { certificate: Certificate, key: renewal.key };
  }
}
