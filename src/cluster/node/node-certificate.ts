import { type Clock, deepEqual, isWeftError, type Job } from "../../core/index.ts";
import {
  createSigningRequest,
  isSignedBy,
  type NodeCredentials,
  renewalTime,
  roleIn,
} from "../identity/index.ts";
import { managerRoutes } from "../manager/routes.ts";
import type { ManagerRole } from "./manager-role.ts";
import type { Managers } from "./managers.ts";
import { etcdOf } from "./member-record.ts";
import type { NodeRecords } from "./node-records.ts";

/** The parts of a node that {@link NodeCertificate} uses. */
export interface NodeCertificateInit {
  readonly records: NodeRecords;
  readonly managers: Managers;
  readonly role: ManagerRole;
  /** Its failure says whether a thief has renewed the certificate. */
  readonly heartbeats: Job;
  readonly clock: Clock;
}

/** Keeps this node's certificate current. */
export class NodeCertificate {
  readonly #init: NodeCertificateInit;
  /** The last revision of the CAs for which this node has a certificate. */
  casRevision = 0;
  /** When this node needs a new certificate, in ms since 1970. */
  #renewal = 0;
  /** What this node's certificates were last compared with. */
  #basis: object | undefined;

  constructor(init: NodeCertificateInit) {
    this.#init = init;
  }

  /**
   * Trusts the CAs that the cluster has now. Gets a new certificate if the node's certificate is old, of a former CA or role, or if
   * a thief has renewed it. Throws the errors of the store and of a manager.
   */
  async keep(): Promise<void> {
    const { clock, records, heartbeats, managers, role } = this.#init;
    const { own, fabric, joined: member } = records;
    const cas = fabric?.cas;
    const basis = {
      cas: cas?.revision,
      role: own?.role,
      address: own?.address,
      etcd: etcdOf(member)?.member,
    };
    const isReplaced =
      member.renewal !== undefined || isWeftError(heartbeats.failure, "CERTIFICATE_REPLACED");
    if (deepEqual(basis, this.#basis) && clock.now() < this.#renewal && !isReplaced) return;
    const ca = cas?.keys.join("\n") ?? member.credentials.ca;
    const { certificate } = member.credentials;
    const isCurrent =
      !isReplaced &&
      clock.now() < renewalTime(certificate) &&
      (own === undefined || (isSignedBy(certificate, ca) && roleIn(certificate) === own.role));
    // The CAs come first. A thief's heartbeats may have let the managers go on, and they already have certificates of the new CA then.
    if (ca !== member.credentials.ca)
      await records.putMember({ ...records.joined, credentials: { ...member.credentials, ca } });
    const credentials = { ...(isCurrent ? member.credentials : await this.#renew()), ca };
    if (!isCurrent) await records.putMember({ ...records.joined, credentials, renewal: undefined });
    await role.renew();
    if (!isCurrent) {
      heartbeats.succeed();
      managers.reconnect(); // the stream of records has the former key
    }
    this.#basis = basis;
    this.casRevision = cas?.revision ?? 0;
    this.#renewal = renewalTime(credentials.certificate);
  }

  async #renew(): Promise<Omit<NodeCredentials, "ca">> {
    const { records, role, managers } = this.#init;
    const renewal = records.joined.renewal ?? (await createSigningRequest());
    if (records.joined.renewal === undefined) await records.putMember({ ...records.joined, renewal });
    // A manager signs its own. If it has expired, because the host was off for long, no connection works any more.
    const { Certificate } = await (role.manager?.authority.renew(
      { id: records.joined.node },
      renewal.request,
    ) ?? managers.call(managerRoutes.renew, { SigningRequest: renewal.request }));
    return { certificate: Certificate, key: renewal.key };
  }
}
