// Each node signs its gossip with an Ed25519 key that it keeps until it leaves the cluster. The key is separate
// from the node's TLS key, so signatures survive certificate renewal and CA rotation.

import { createPrivateKey, createPublicKey, type KeyObject, sign, verify } from "node:crypto";
import type { Random } from "../../core/index.ts";

const keyBytes = 32;
/** The PKCS #8 encoding of an Ed25519 private key, up to the key itself (RFC 8410 §7). */
const pkcs8Prefix = Buffer.from("302e020100300506032b657004220420", "hex");

/** Returns the signature of a text, in base64url. */
export type Signer = (text: string) => string;

/** Generates a private key, in base64url. */
export function newSigningKey(random: Random): string {
  return Buffer.from(random.bytes(keyBytes)).toString("base64url");
}

/** Returns the public half of a signing key, in base64url. */
export function verifyingKeyOf(signingKey: string): string {
  return String(createPublicKey(importKey(signingKey)).export({ format: "jwk" }).x);
}

export function signerOf(signingKey: string): Signer {
  const key = importKey(signingKey);
  return (text) => sign(null, Buffer.from(text), key).toString("base64url");
}

export function isSignedBy(verifyingKey: string, text: string, signature: string): boolean {
  const key = createPublicKey({ format: "jwk", key: { kty: "OKP", crv: "Ed25519", x: verifyingKey } });
  return verify(null, Buffer.from(text), key, Buffer.from(signature, "base64url"));
}

function importKey(signingKey: string): KeyObject {
  const key = Buffer.concat([pkcs8Prefix, Buffer.from(signingKey, "base64url")]);
  return createPrivateKey({ key, format: "der", type: "pkcs8" });
}
