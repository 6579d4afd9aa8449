import { createHash, createPrivateKey, KeyObject, webcrypto, X509Certificate } from "node:crypto";
import { z } from "zod";
import { keyOfP256 } from "../../api/index.ts";
import { type Clock, type Id, type IpAddress, isWeftError, WeftError } from "../../core/index.ts";
import { recordOf } from "../../store/index.ts";

/** What a node may do in the cluster. A manager may also do all that a worker may. */
export const Role = z.enum(["manager", "worker"]);
export type Role = z.infer<typeof Role>;

/** Who a node is. Its certificate proves both. */
export interface NodeIdentity {
  readonly id: Id;
  readonly role: Role;
}

/** The name in the certificates of the managers' etcd. No node has it as its id. */
export const etcdName = "weft etcd";

/** The cluster's certificate authority (CA). Both members are PEM texts. */
export const CertificateAuthority = recordOf({
  certificate: z.string(),
  /** Who has this private key can act as any node. */
  key: z.string(),
});
export type CertificateAuthority = z.infer<typeof CertificateAuthority>;

/** What a node needs to prove its identity and to check others. All members are PEM texts. */
export const NodeCredentials = recordOf({
  certificate: z.string(),
  /** The node's private key. */
  key: z.string(),
  /** The CA's certificate. */
  ca: z.string(),
});
export type NodeCredentials = z.infer<typeof NodeCredentials>;

const hour = 3_600_000;
const day = 24 * hour;
const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };

/** How long the CA is valid, in ms. */
export const caLifetime = 20 * 365 * day;
/** How long a node's certificate is valid, in ms, unless the cluster has another setting. */
export const defaultLifetime = 90 * day;

/** Creates the CA of a new cluster. */
export async function createCa(cluster: Id, clock: Clock): Promise<CertificateAuthority> {
  const x509 = await loadX509();
  const keys = await newKeys();
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: [{ O: [cluster] }, { CN: ["weft cluster CA"] }],
    keys,
    ...validity(clock, caLifetime),
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true), // 0: the nodes cannot sign certificates
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return { certificate: certificate.toString("pem"), key: pemOf(keys.privateKey) };
}

/** A private key and its signing request, both in PEM. */
export type KeyRequest = { readonly key: string; readonly request: string };

/**
 * Creates a private key for a node, and the signing request that the node sends to a manager. The key never leaves the
 * node. Both are PEM texts.
 */
export async function createSigningRequest(): Promise<KeyRequest> {
  const x509 = await loadX509();
  const keys = await newKeys();
  const request = await x509.Pkcs10CertificateRequestGenerator.create({ keys, signingAlgorithm: algorithm });
  return { key: pemOf(keys.privateKey), request: request.toString("pem") };
}

/**
 * Returns a certificate (PEM) for the key of a signing request. The caller says whose key it is, so the request's own
 * subject and extensions do not count. `lifetime` is in ms. Throws INVALID_REQUEST if the request cannot be read, if its
 * key is of another kind than those of {@link createSigningRequest}, or if its sender does not have the key.
 */
export async function signRequest(
  ca: CertificateAuthority,
  request: string,
  holder: NodeIdentity | { readonly etcdAt: IpAddress },
  clock: Clock,
  lifetime = defaultLifetime,
): Promise<string> {
  const x509 = await loadX509();
  const publicKey = await verifiedKey(request);
  const { id, role } = "etcdAt" in holder ? { id: etcdName, role: "etcd" } : holder;
  const issuer = new x509.X509Certificate(ca.certificate);
  const caKey = createPrivateKey(ca.key).export({ type: "pkcs8", format: "der" });
  const certificate = await x509.X509CertificateGenerator.create({
    subject: [{ O: issuer.subjectName.getField("O") }, { OU: [role] }, { CN: [id] }],
    issuer: issuer.subjectName,
    publicKey,
    signingKey: await webcrypto.subtle.importKey("pkcs8", caKey, algorithm, false, ["sign"]),
    ...validity(clock, lifetime),
    extensions: [
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      await x509.AuthorityKeyIdentifierExtension.create(issuer),
      ...("etcdAt" in holder
        ? [new x509.SubjectAlternativeNameExtension([{ type: "ip", value: holder.etcdAt }])]
        : []),
    ],
  });
  return certificate.toString("pem");
}

/** Returns when a node should renew its certificate, in ms since 1970: after two thirds of its lifetime. */
export function renewalTime(certificate: string): number {
  const { validFrom, validTo } = new X509Certificate(certificate);
  const [signed, end] = [Date.parse(validFrom) + clockError, Date.parse(validTo)];
  return signed + ((end - signed) * 2) / 3;
}

/** Returns a digest of the public key in a certificate (PEM): the first half of its SHA-256, in hexadecimal. */
export function keyOf(certificate: string | X509Certificate): string {
  const { publicKey } = typeof certificate === "string" ? new X509Certificate(certificate) : certificate;
  const key = publicKey.export({ type: "spki", format: "der" });
  return createHash("sha256").update(key).digest("hex").slice(0, 32);
}

/** Returns the role that a node's certificate (PEM) proves. */
export function roleIn(certificate: string): Role {
  return /^OU=manager$/m.test(new X509Certificate(certificate).subject) ? "manager" : "worker";
}

/** Whether the CA with the first certificate in `ca` (PEM) signed a node's certificate. */
export function isSignedBy(certificate: string, ca: string): boolean {
  return new X509Certificate(certificate).verify(new X509Certificate(ca).publicKey);
}

/** Loads the library on first use, because it takes long and most commands and daemons do not need it. */
async function loadX509() {
  await import("reflect-metadata"); // the library fails to load without it
  return import("@peculiar/x509");
}

function newKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
}

function pemOf(key: webcrypto.CryptoKey): string {
  return KeyObject.from(key).export({ type: "pkcs8", format: "pem" }).toString();
}

/** How late the clock of another node may be, in ms. So a certificate begins before it is signed. */
const clockError = hour;

function validity(clock: Clock, lifetime: number) {
  const now = clock.now();
  return { notBefore: new Date(now - clockError), notAfter: new Date(now + lifetime) };
}

/** A signing request in PEM without headers (RFC 7468 §3, §7). */
const requestInPem = /^-----BEGIN CERTIFICATE REQUEST-----([\w+/=\s]*)-----END CERTIFICATE REQUEST-----\s*$/;
/** The first byte of every signing request in DER (X.690 §8.9). */
const sequenceTag = 0x30;

/**
 * Returns the bytes of a signing request. The library's own reader of PEM can take days for a text of 200 characters. The library reads
 * bytes as such a text too, unless they begin with {@link sequenceTag}.
 */
function derOf(request: string): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(Buffer.from(requestInPem.exec(request)?.[1] ?? "", "base64"));
  if (bytes[0] !== sequenceTag) throw new Error("no request in DER between the two lines of PEM");
  return bytes;
}

async function verifiedKey(request: string) {
  const { Pkcs10CertificateRequest } = await loadX509();
  const invalid = (why: string, cause?: unknown) =>
    new WeftError("INVALID_REQUEST", `the signing request ${why}`, { cause });
  try {
    const parsed = new Pkcs10CertificateRequest(derOf(request));
    if (!keyOfP256.test(Buffer.from(parsed.publicKey.rawData).toString("hex")))
      throw invalid("has no ECDSA key of the curve P-256");
    if (!(await parsed.verify())) throw invalid("is not signed with the key that it contains");
    return parsed.publicKey;
  } catch (error) {
    throw isWeftError(error) ? error : invalid("is not a PKCS #10 text in PEM", error);
  }
}
