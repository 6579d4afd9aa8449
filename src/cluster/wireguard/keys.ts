import { createPrivateKey, createPublicKey } from "node:crypto";
import type { Random } from "../../core/index.ts";

const keyBytes = 32;
/** What comes before the key's bytes in PKCS #8 (RFC 8410 §7). */
const pkcs8Header = Buffer.from("302e020100300506032b656e04220420", "hex");

/** Returns a new private key of WireGuard in base64. Any 32 bytes are one (RFC 7748 §5). */
export function newPrivateKey(random: Random): string {
  return Buffer.from(random.bytes(keyBytes)).toString("base64");
}

/** Returns the public key for a private one. Both are in base64, as `wg` prints them. */
export function publicKeyOf(privateKey: string): string {
  const key = Buffer.concat([pkcs8Header, Buffer.from(privateKey, "base64")]);
  const publicKey = createPublicKey(createPrivateKey({ key, format: "der", type: "pkcs8" }));
  return publicKey.export({ format: "der", type: "spki" }).subarray(-keyBytes).toString("base64");
}
