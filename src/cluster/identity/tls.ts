import { constants, X509Certificate } from "node:crypto";
import { once } from "node:events";
import type { AgentOptions } from "node:https";
import { connect, type PeerCertificate, type TLSSocket, type TlsOptions } from "node:tls";
import { type Clock, type Id, messageOf, shortId, systemClock, WeftError } from "../../core/index.ts";
import type { NodeCredentials, NodeIdentity, Role } from "./certificates.ts";
import { digestOf, parseJoinToken } from "./join-token.ts";

const minVersion = "TLSv1.3";

/**
 * Returns the options of a manager's TLS server. The server also accepts connections without a valid certificate, because
 * a joining node has none. So every request other than joining has to call {@link peerOf}.
 */
export function serverTls({ certificate, key, ca }: NodeCredentials): TlsOptions {
  return {
    key,
    cert: `${certificate}\n${ca}`, // a joining node reads the CA's certificate, see fetchCa()
    ca,
    minVersion,
    requestCert: true,
    rejectUnauthorized: false,
    // No resumed connections: Node calls them authorized even if the first one had no certificate.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}

/**
 * Returns the options of a connection to a manager, for an https.Agent or for tls.connect(). The other end has to prove
 * that it is a manager of the CA's cluster; its host name does not matter. A joining node has only `ca`, from
 * {@link fetchCa}. The connection fails with NOT_A_MANAGER, also for a former manager, or with an error of node:tls.
 */
export function clientTls(
  { certificate, key, ca }: Partial<NodeCredentials> & Pick<NodeCredentials, "ca">,
  isRemoved: (id: Id) => boolean,
): AgentOptions {
  return {
    ...(certificate === undefined ? {} : { cert: certificate, key }),
    ca,
    minVersion,
    rejectUnauthorized: true, // also if NODE_TLS_REJECT_UNAUTHORIZED is 0
    checkServerIdentity: (_host, peer) => {
      const { id, role } = identityIn(peer);
      // NODE_REMOVED would tell the caller that its own node was removed.
      return refusalOf({ id, role: isRemoved(id) ? "worker" : role }, "manager", () => false);
    },
    maxCachedSessions: 0, // Node does not call checkServerIdentity for resumed connections
  };
}

/**
 * Returns the node at the other end of a connection to a server with {@link serverTls}. Throws CERTIFICATE_REFUSED if it
 * has no valid certificate of the cluster, NODE_REMOVED, and NOT_A_MANAGER if `needed` is manager and it is a worker.
 * A connection may outlive its certificate, so a long answer has to call this function again.
 */
export function peerOf(
  socket: TLSSocket,
  needed: Role,
  isRemoved: (id: Id) => boolean,
  clock: Clock = systemClock,
): NodeIdentity {
  const certificate = socket.getPeerCertificate(); // {} if there is none, null after the connection's end
  if (!certificate?.subject)
    throw new WeftError(
      "CERTIFICATE_REFUSED",
      "only nodes of the cluster may do this: join the cluster first",
    );
  const hasExpired = clock.now() > Date.parse(certificate.valid_to);
  const reason = socket.authorized ? hasExpired && "CERT_HAS_EXPIRED" : String(socket.authorizationError); // a code of OpenSSL
  if (reason !== false)
    throw new WeftError(
      "CERTIFICATE_REFUSED",
      certificateErrors[reason] ?? `the node's certificate is not of this cluster (${reason})`,
    );
  const peer = identityIn(certificate);
  const refusal = refusalOf(peer, needed, isRemoved);
  if (refusal !== undefined) throw refusal;
  return peer;
}

/**
 * Returns the CA's certificate (PEM) of a join token's cluster. A manager sends it, and the token has its digest. Do not
 * send the secret before a connection with {@link clientTls} and this certificate. Throws INVALID_JOIN_TOKEN,
 * MANAGER_UNREACHABLE, also if `signal` ends the attempt, and CERTIFICATE_REFUSED if the other end has another CA.
 */
export async function fetchCa(
  token: string,
  host: string,
  port: number,
  signal: AbortSignal,
): Promise<string> {
  const { caDigest } = parseJoinToken(token);
  const socket = connect({ host, port, minVersion, rejectUnauthorized: false }); // the digest decides, not the chain
  try {
    await once(socket, "secureConnect", { signal });
    const sent = socket.getPeerCertificate(true).issuerCertificate?.raw;
    const ca = sent === undefined ? undefined : new X509Certificate(sent).toString();
    if (ca !== undefined && digestOf(ca) === caDigest) return ca;
  } catch (error) {
    const cause = signal.aborted ? signal.reason : error;
    const message = `no manager answers at ${host}, port ${port}: ${messageOf(cause)}`;
    throw new WeftError("MANAGER_UNREACHABLE", message, { cause });
  } finally {
    socket.destroy();
  }
  throw new WeftError(
    "CERTIFICATE_REFUSED",
    `the machine at ${host}, port ${port}, is no manager of the join token's cluster: check the address and the token`,
  );
}

const certificateErrors: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: "the node's certificate has expired: join the cluster again",
  CERT_NOT_YET_VALID: "the node's certificate is not valid yet: set the clocks of both machines",
};

function identityIn({ subject }: PeerCertificate): NodeIdentity {
  return { id: subject.CN as Id, role: subject.OU as Role }; // the CA signs no other subjects
}

/** Returns the error for a node that was removed, or that is a worker where a manager is needed. */
function refusalOf({ id, role }: NodeIdentity, needed: Role, isRemoved: (id: Id) => boolean) {
  if (isRemoved(id)) return new WeftError("NODE_REMOVED", `node ${shortId(id)} was removed from the cluster`);
  if (needed === "manager" && role !== "manager")
    return new WeftError("NOT_A_MANAGER", `node ${shortId(id)} is a worker, and only a manager may do this`);
  return undefined;
}
