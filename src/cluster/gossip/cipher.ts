import { createCipheriv, createDecipheriv } from "node:crypto";
import { systemRandom, WeftError } from "../../core/index.ts";

const algorithm = "aes-256-gcm";
const nonceBytes = 12;
const tagBytes = 16;

/** The number of bytes that encryption adds. */
export const sealOverhead = nonceBytes + tagBytes;

/** Encrypts gossip with the cluster's rotating keys. The output is the nonce, the ciphertext and the tag. */
export class Cipher {
  /** 32-byte keys. The first one encrypts, and all of them decrypt. */
  keys: readonly Uint8Array[];

  constructor(keys: readonly Uint8Array[]) {
    this.keys = keys;
  }

  /** `context` is authenticated but not sent. The receiver must pass the same value to {@link open}. */
  seal(plain: Uint8Array, context = ""): Buffer {
    const [primary] = this.keys;
    if (primary === undefined) throw new WeftError("INTERNAL", "the gossip keyring is empty");
    const nonce = systemRandom.bytes(nonceBytes);
    const cipher = createCipheriv(algorithm, primary, nonce).setAAD(Buffer.from(context));
    return Buffer.concat([nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()]);
  }

  /** Returns the plaintext, or undefined if no key authenticates the data. */
  open(sealed: Buffer, context = ""): Buffer | undefined {
    if (sealed.length < sealOverhead) return undefined;
    for (const key of this.keys) {
      const decipher = createDecipheriv(algorithm, key, sealed.subarray(0, nonceBytes));
      decipher.setAAD(Buffer.from(context)).setAuthTag(sealed.subarray(-tagBytes));
      const plain = decipher.update(sealed.subarray(nonceBytes, -tagBytes));
      try {
        decipher.final();
        return plain;
      } catch {
        // The tag doesn't match, so try the next key.
      }
    }
    return undefined;
  }
}
