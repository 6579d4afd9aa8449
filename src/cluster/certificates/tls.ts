// Nodes and managers authenticate each other with mutual TLS 1.3. OpenSSL parses a peer's certificates on the
// event loop before verifying them, and a crafted one takes 400 ms. So, like OpenVPN's tls-crypt, the session
// runs inside an outer layer that requires a pre-shared key (PSK). That layer is TLS-PSK (RFC 4279), which
// involves no certificates and no public-key operations. Each node has its own key.

import { constants, createHmac, type KeyObject, X509Certificate } from "node:crypto";
import type { SecureContextOptions } from "node:tls";
import { type Id, WeftError } from "../../core/index.ts";
import {
  keyFingerprint,
  type NodeCredentials,
  type NodeIdentity,
  type Role,
  type Validity,
  validityOf,
} from "./certificates.ts";

/** Options for the outer layer. It uses TLS 1.2, because a TLS 1.3 server can fall back to a certificate. */
export const outerTls: SecureContextOptions = {
  minVersion: "TLSv1.2",
  maxVersion: "TLSv1.2",
  ciphers: "PSK-AES128-GCM-SHA256",
  ca: [], // avoids loading the system's CAs
  secureOptions: constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION,
};

/** The PSK identity of a joining host. Its key is the CA digest in the join token. Nodes use their IDs. */
export const joinIdentity = "join";

/** Derives a node's PSK, in base64, from a secret that only managers have. */
export function pskOf(secret: string, node: Id): string {
  return createHmac("sha256", secret).update(node).digest("base64");
}

/**
 * Returns the options for the inner layer. A joining host has no credentials yet. OpenSSL only proves that
 * the peer owns its certificate, so both ends must call {@link verifyPeer}.
 */
export function innerTls(credentials?: Pick<NodeCredentials, "certificate" | "key">): SecureContextOptions {
  return {
    ...(credentials && { cert: credentials.certificate, key: credentials.key }),
    ca: [],
    minVersion: "TLSv1.3",
    sigalgs: "ecdsa_secp256r1_sha256",
    ecdhCurve: "X25519",
    // Disable session resumption: every connection must prove possession of its key.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}

/** The authenticated node at the other end of a TLS connection. */
export interface TlsPeer extends NodeIdentity, Validity {
  /** Digest of the public key the node authenticated with; see {@link keyFingerprint}. */
  readonly key: string;
}

/** Caches certificate verification, which is too slow to repeat for every message. */
const verified = new WeakMap<X509Certificate, { readonly ca: string; readonly peer: TlsPeer }>();

/** Caches the most recently used CA keys. OpenSSL takes about 1 ms to parse a certificate. */
let lastCas: { readonly text: string; readonly keys: readonly KeyObject[] } = { text: "", keys: [] };

/**
 * Returns the identity in a peer's certificate. Throws CERTIFICATE_REJECTED unless it is signed by a CA in
 * the PEM bundle `ca`. Does not check expiry, which only managers decide; see Authority.authenticate().
 */
export function verifyPeer(certificate: X509Certificate | undefined, ca: string): TlsPeer {
  if (certificate === undefined)
    throw new WeftError(
      "CERTIFICATE_REJECTED",
      "this operation is restricted to cluster nodes. Join the cluster first",
    );
  const known = verified.get(certificate);
  if (known?.ca === ca) return known.peer;
  if (lastCas.text !== ca)
    lastCas = { text: ca, keys: ca.split(/(?=-----BEGIN)/).map((one) => new X509Certificate(one).publicKey) };
  if (!lastCas.keys.some((key) => certificate.verify(key)))
    throw new WeftError(
      "CERTIFICATE_REJECTED",
      "the certificate was issued by a different cluster, or this node missed a CA rotation. Remove the node and rejoin",
    );
  // Verify the signature before reading any field: Node crashes on some malformed fields.
  const { subject } = certificate.toLegacyObject();
  const identity = { id: subject.CN as Id, role: subject.OU as Role }; // callers compare both with the records
  const peer = { ...identity, ...validityOf(certificate), key: keyFingerprint(certificate) };
  verified.set(certificate, { ca, peer });
  return peer;
}
