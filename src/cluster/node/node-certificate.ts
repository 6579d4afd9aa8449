import { type Clock, isWeftError } from "../../core/index.ts";
import {
  createSigningRequest,
  isSignedBy,
  type NodeCredentials,
  renewalTime,
  roleIn,
} from "../identity/index.ts";
import type { ManagerRole } from "./manager-role.ts";
import type { Managers } from "./managers.ts";
import type { NodeRecords } from "./node-records.ts";
import type { Problems } from "./problems.ts";

/** The parts of a node that {@link NodeCertificate} uses. */
export interface NodeCertificateInit {
  readonly records: NodeRecords;
  readonly managers: Managers;
  readonly role: ManagerRole;
  readonly problems: Problems;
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
  #basis = "";

  constructor(init: NodeCertificateInit) {
    this.#init = init;
  }

  /**
   * Trusts the CAs that the cluster has now. Gets a new certificate if the node's certificate is old, of a former CA or role, or if
   * a thief has renewed it. Throws the errors of the store and of a manager.
   */
  async keep(): Promise<void> {
    const { clock, records, problems, managers, role } = this.#init;
    const { own, fabric, joined: member } = records;
    const cas = fabric?.cas;
    const basis = `${cas?.revision} ${own?.role} ${own?.address} ${member.etcd?.member}`;
    const isReplaced =
      member.renewal !== undefined || isWeftError(problems.get("heartbeats"), "CERTIFICATE_REPLACED");
    if (basis === this.#basis && clock.now() < this.#renewal && !isReplaced) return;
    const ca = cas?.members.join("\n") ?? member.credentials.ca;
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
      problems.delete("heartbeats");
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
    const { Certificate } = await (role.manager?.renew({ id: records.joined.node }, renewal.request) ??
      managers.ask((manager) => manager.renew(renewal.request)));
    return { certificate: Certificate, key: renewal.key };
  }
}
