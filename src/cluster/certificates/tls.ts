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
import { keyFingerprint, type NodeCredentials, type NodeIdentity, type Role } from "./certificates.ts";
import { digestOf, parseJoinToken } from "./join-token.ts";

const { minVersion } = filteredTls;

/**
 * Byte limits on a node's side of the TLS handshake, with headroom. The plaintext part is a ClientHello,
 * possibly retried and with post-quantum keys. The encrypted part, including the node and CA certificates, is
 * about 1300 bytes.
 */
export const handshakeLimits = { plainBytes: 4096, encryptedBytes: 1500 };

/**
 * Returns the TLS options for a manager's server. Clients without a valid certificate are accepted because a
 * joining node has none yet, so every handler except join must call {@link peerOf}.
 */
export function serverTls({ certificate, key, ca }: NodeCredentials): TlsOptions {
  return {
    key,
    cert: `${certificate}\n${ca}`, // joining nodes need the CA certificate; see fetchCa()
    ca,
    ...filteredTls,
    sigalgs: "ecdsa_secp256r1_sha256", // an attacker could pick a key type that is slow to verify
    ecdhCurve: "X25519", // an attacker could pick P-521, which is ten times slower
    requestCert: true,
    rejectUnauthorized: false,
    // Disable session resumption: every connection must prove possession of its key.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}

/** Caches a secure context per set of credentials, as creating one costs more than a handshake. */
const contexts = new WeakMap<object, SecureContext>();

/**
 * Returns connectTls() options for dialing a manager. The server must present a manager certificate signed by
 * the cluster CA; its hostname is not checked. A joining node passes only `ca`, from {@link fetchCa}. The
 * connection fails with NOT_A_MANAGER (including for a removed manager) or a node:tls error. `isRemoved` must
 * not throw, because the exception could not be caught.
 */
export function clientTls(
  credentials: Partial<NodeCredentials> & Pick<NodeCredentials, "ca">,
  isRemoved: (id: Id) => boolean,
): ConnectionOptions {
  return {
    // Evaluated lazily so that a corrupt key fails the request rather than client setup.
    get secureContext() {
      const { certificate: cert, key, ca } = credentials;
      const context = contexts.get(credentials) ?? createSecureContext({ cert, key, ca, ...filteredTls });
      contexts.set(credentials, context);
      return context;
    },
    rejectUnauthorized: true, // even if NODE_TLS_REJECT_UNAUTHORIZED is 0
    checkServerIdentity: (_host, peer) => {
      const { id, role } = identityIn(peer);
      if (role === "manager" && !isRemoved(id)) return undefined;
      return new WeftError(
        "NOT_A_MANAGER",
        `this operation requires a manager, but node ${shortId(id)} is a worker`,
      );
    },
  };
}

/** The authenticated node at the other end of a TLS connection. */
export interface TlsPeer {
  readonly id: Id;
  /** Digest of the public key the node authenticated with; see {@link keyFingerprint}. */
  readonly key: string;
}

/** Per-connection cache of certificate verification, which is too slow to repeat for every message. */
const verified = new WeakMap<TLSSocket, ReturnType<typeof verify>>();
/** Caches the most recently used CA keys. OpenSSL takes about 1 ms to parse a certificate. */
let lastCas: { readonly text: string; readonly keys: readonly KeyObject[] } = { text: "", keys: [] };

/**
 * Authenticates the client of a server that uses {@link serverTls}. `ca` is the current CA bundle (PEM).
 * Throws CERTIFICATE_REJECTED unless the client certificate is signed by one of those CAs and currently
 * valid. A connection can outlive both the certificate and the CA, so call this for every request and stream
 * message.
 */
export function peerOf(socket: TLSSocket, ca: string, clock: Clock = systemClock): TlsPeer {
  const known = verified.get(socket);
  const found = known?.ca === ca ? known : verify(socket, ca);
  verified.set(socket, found);
  if (clock.now() > found.end)
    throw certificateError("the node's certificate has expired. Rejoin the cluster");
  if (clock.now() < found.start)
    throw certificateError(
      "the node's certificate is not valid yet. Synchronize the clocks on both machines",
    );
  return found.peer;
}

function verify(socket: TLSSocket, ca: string) {
  const sent = socket.getPeerX509Certificate();
  if (sent === undefined) throw notANode();
  if (lastCas.text !== ca)
    lastCas = { text: ca, keys: ca.split(/(?=-----BEGIN)/).map((one) => new X509Certificate(one).publicKey) };
  if (!lastCas.keys.some((key) => sent.verify(key)))
    throw certificateError(
      "the node's certificate was issued by a different cluster, or the CA has been rotated",
    );
  // Verify the signature before reading any field: Node crashes on some malformed fields.
  const peer = { id: identityIn(sent.toLegacyObject()).id, key: keyFingerprint(sent) };
  return { ca, peer, start: Date.parse(sent.validFrom), end: Date.parse(sent.validTo) };
}

/** The error for a client that presents no certificate. */
function notANode(): WeftError {
  return new WeftError(
    "CERTIFICATE_REJECTED",
    "this operation is restricted to cluster nodes. Join the cluster first",
  );
}

function certificateError(message: string): WeftError {
  return new WeftError("CERTIFICATE_REJECTED", message);
}

/**
 * Fetches the cluster's CA certificate (PEM) from a manager and verifies it against the digest in the join
 * token. Only send the token's secret over a {@link clientTls} connection that trusts this certificate.
 * Throws INVALID_JOIN_TOKEN, MANAGER_UNREACHABLE (including on abort), or CERTIFICATE_REJECTED if the server
 * has a different CA.
 */
export async function fetchCa(
  token: string,
  host: string,
  port: number,
  signal: AbortSignal,
): Promise<string> {
  const { caDigest } = parseJoinToken(token);
  const socket = connectTls({ host, port, minVersion, ca: [], rejectUnauthorized: false }); // verified by digest, not by chain
  try {
    await once(socket, "secureConnect", { signal });
    const ca = socket.getPeerX509Certificate()?.issuerCertificate?.toString(); // the signing CA comes first
    if (ca !== undefined && digestOf(ca) === caDigest) return ca;
  } catch (error) {
    const cause = signal.aborted ? signal.reason : error;
    const message = `cannot reach a manager at ${host} port ${port} (${messageOf(cause)}). Check the address and make sure no firewall blocks ${port}/tcp`;
    throw new WeftError("MANAGER_UNREACHABLE", message, { cause });
  } finally {
    socket.destroy();
  }
  throw new WeftError(
    "CERTIFICATE_REJECTED",
    `the server at ${host} port ${port} is not a manager of the cluster that issued this join token. Check the address and token`,
  );
}

function identityIn({ subject }: PeerCertificate): NodeIdentity {
  return { id: subject.CN as Id, role: subject.OU as Role }; // the CA signs no other subjects
}
