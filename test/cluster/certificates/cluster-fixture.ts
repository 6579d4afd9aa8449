import {
  type CertificateAuthority,
  createSigningRequest,
  type NodeCredentials,
  type NodeIdentity,
  type Role,
  signRequest,
} from "../../../src/cluster/certificates/index.ts";
import { newId, systemClock, systemRandom } from "../../../src/core/index.ts";

/** Creates a node identity with a certificate issued by `ca`. */
export async function newNode(ca: CertificateAuthority, role: Role): Promise<NodeIdentity & NodeCredentials> {
  const id = newId(systemRandom);
  const { key, request } = await createSigningRequest();
  const certificate = await signRequest(ca, request, { id, role }, systemClock);
  return { id, role, key, certificate, ca: ca.certificate };
}
