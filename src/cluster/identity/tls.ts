import { constants, type KeyObject, X509Certificate } from "node:crypto";
import { once } from "node:events";
import {
  type ConnectionOptions,
  createSecureContext,
  type PeerCertificate,
  type SecureContext,
  type TLSSocket,
  type TlsOptions,
} from "node:tls";
import { connectTls, filteredTls } from "../../api/index.ts";
import { type Clock, type Id, messageOf, shortId, systemClock, WeftError } from "../../core/index.ts";
import { keyOf, type NodeCredentials, type NodeIdentity, type Role } from "./certificates.ts";
import { digestOf, parseJoinToken } from "./join-token.ts";

const { minVersion } = filteredTls;

/**
 * What a node sends in a handshake, with some room, in bytes: a hello, perhaps twice and with post-quantum keys; then its own
 * certificate and the CA's, which have about 1300 bytes with the rest.
 */
export const handshakeLimits = { plainBytes: 4096, encryptedBytes: 1500 };

/**
 * Returns the options of a manager's TLS server. The server also accepts connections without a valid certificate, because
 * a joining node has none. So every request other than joining has to call {@link peerOf}.
 */
export function serverTls({ certificate, key, ca }: NodeCredentials): TlsOptions {
  return {
    key,
    cert: `${certificate}\n${ca}`, // a joining node reads the CA's certificate, see fetchCa()
    ca,
    ...filteredTls,
    sigalgs: "ecdsa_secp256r1_sha256", // a stranger could choose a key whose signatures are slow to check
    ecdhCurve: "X25519", // a stranger could choose P-521, which takes ten times as long
    requestCert: true,
    rejectUnauthorized: false,
    // No resumed connections: each connection has to prove its key.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}

/** OpenSSL's copies of a node's credentials. To make one takes longer than a handshake. */
const contexts = new WeakMap<object, SecureContext>();

/**
 * Returns the options of a connection to a manager, for connectTls(). The other end has to prove
 * that it is a manager of the CA's cluster; its host name does not matter. A joining node has only `ca`, from
 * {@link fetchCa}. The connection fails with NOT_A_MANAGER, also for a former manager, or with an error of node:tls.
 * `isRemoved` must not throw: Node calls it where nobody can catch an error.
 */
export function clientTls(
  credentials: Partial<NodeCredentials> & Pick<NodeCredentials, "ca">,
  isRemoved: (id: Id) => boolean,
): ConnectionOptions {
  return {
    // A getter, so that a damaged key fails a request, and nothing before it.
    get secureContext() {
      const { certificate: cert, key, ca } = credentials;
      const context = contexts.get(credentials) ?? createSecureContext({ cert, key, ca, ...filteredTls });
      contexts.set(credentials, context);
      return context;
    },
    rejectUnauthorized: true, // also if NODE_TLS_REJECT_UNAUTHORIZED is 0
    checkServerIdentity: (_host, peer) => {
      const { id, role } = identityIn(peer);
      if (role === "manager" && !isRemoved(id)) return undefined;
      return new WeftError(
        "NOT_A_MANAGER",
        `node ${shortId(id)} is a worker, and only a manager may do this`,
      );
    },
  };
}

/** A node at the other end of a connection. */
export interface Peer {
  readonly id: Id;
  /** The digest of the public key that the node has proved; see {@link keyOf}. */
  readonly key: string;
}

/** What was found of each connection's certificate. A stream asks before each message, and a signature is slow to check. */
const verified = new WeakMap<TLSSocket, ReturnType<typeof verify>>();
/** The keys of the CAs that were used last. OpenSSL takes a millisecond to read a certificate. */
let lastCas: { readonly text: string; readonly keys: readonly KeyObject[] } = { text: "", keys: [] };

/**
 * Returns the node at the other end of a connection to a server with {@link serverTls}. `ca` has the cluster's CAs as they are now
 * (PEM). Throws CERTIFICATE_REJECTED unless one of them has signed the node's certificate, and it is still valid. A connection may
 * outlive both, so each request and each message of a stream has to call this function again.
 */
export function peerOf(socket: TLSSocket, ca: string, clock: Clock = systemClock): Peer {
  const known = verified.get(socket);
  const found = known?.ca === ca ? known : verify(socket, ca);
  verified.set(socket, found);
  if (clock.now() > found.end) throw refused("the node's certificate has expired: join the cluster again");
  if (clock.now() < found.start)
    throw refused("the node's certificate is not valid yet: set the clocks of both machines");
  return found.peer;
}

function verify(socket: TLSSocket, ca: string) {
  const sent = socket.getPeerX509Certificate();
  if (sent === undefined) throw notANode();
  if (lastCas.text !== ca)
    lastCas = { text: ca, keys: ca.split(/(?=-----BEGIN)/).map((one) => new X509Certificate(one).publicKey) };
  if (!lastCas.keys.some((key) => sent.verify(key)))
    throw refused("the node's certificate is not of this cluster, or its CA was replaced");
  // Nothing reads a field before the signature is checked, because Node crashes on some made-up ones.
  const peer = { id: identityIn(sent.toLegacyObject()).id, key: keyOf(sent) };
  return { ca, peer, start: Date.parse(sent.validFrom), end: Date.parse(sent.validTo) };
}

/** The error for a machine without a certificate. */
function notANode(): WeftError {
  return new WeftError(
    "CERTIFICATE_REJECTED",
    "only nodes of the cluster may do this: join the cluster first",
  );
}

function refused(message: string): WeftError {
  return new WeftError("CERTIFICATE_REJECTED", message);
}

/**
 * Returns the CA's certificate (PEM) of a join token's cluster. A manager sends it, and the token has its digest. Do not
 * send the secret before a connection with {@link clientTls} and this certificate. Throws INVALID_JOIN_TOKEN,
 * MANAGER_UNREACHABLE, also if `signal` ends the attempt, and CERTIFICATE_REJECTED if the other end has another CA.
 */
export async function fetchCa(
  token: string,
  host: string,
  port: number,
  signal: AbortSignal,
): Promise<string> {
  const { caDigest } = parseJoinToken(token);
  const socket = connectTls({ host, port, minVersion, ca: [], rejectUnauthorized: false }); // the digest decides, not the chain
  try {
    await once(socket, "secureConnect", { signal });
    const ca = socket.getPeerX509Certificate()?.issuerCertificate?.toString(); // the CA that signs comes first
    if (ca !== undefined && digestOf(ca) === caDigest) return ca;
  } catch (error) {
    const cause = signal.aborted ? signal.reason : error;
    const message = `no manager answers at ${host}, port ${port}: ${messageOf(cause)}: check the address, and whether a firewall drops ${port}/tcp`;
    throw new WeftError("MANAGER_UNREACHABLE", message, { cause });
  } finally {
    socket.destroy();
  }
  throw new WeftError(
    "CERTIFICATE_REJECTED",
    `the machine at ${host}, port ${port}, is no manager of the join token's cluster: check the address and the token`,
  );
}

function identityIn({ subject }: PeerCertificate): NodeIdentity {
  return { id: subject.CN as Id, role: subject.OU as Role }; // the CA signs no other subjects
}
