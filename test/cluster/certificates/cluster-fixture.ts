import {
  type CertificateAuthority,
  createSigningRequest,
  type NodeCredentials,
  type NodeIdentity,
  type Role,
  signRequest,
} from "../../../src/cluster/certificates/index.ts";
import { type Clock, newId, systemClock, systemRandom } from "../../../src/core/index.ts";

/** Returns a clock running `days` ahead of the system clock. */
export function clockIn(days: number): Clock {
  return { ...systemClock, now: () => Date.now() + days * 86_400_000 };
}

/** Creates a node identity with a certificate issued by `ca` at the time given by `clock`. */
export async function newNode(
  ca: CertificateAuthority,
  role: Role,
  clock: Clock = systemClock,
): Promise<NodeIdentity & NodeCredentials> {
  const id = newId(systemRandom);
  const { key, request } = await createSigningRequest();
  const certificate = await signRequest(ca, request, { id, role }, clock);
  return { id, role, key, certificate, ca: ca.certificate };
}
