import {
  createCipheriv,
  createDecipheriv,
  createSecretKey,
  type KeyObject,
  randomFillSync,
} from "node:crypto";
import { WeftError } from "../../../core/index.ts";

/**
 * Encrypted data consists of a version byte, the nonce, the ciphertext and the tag of AES-GCM (memberlist: security.go,
 * encryptPayload).
 */
const nonceBytes = 12;
const tagBytes = 16;
const headerBytes = 1 + nonceBytes;
/** The version byte is not authenticated, so no other value is accepted. Version 0 has padding, and only very old peers send it. */
const version = 1;

/** How many bytes encryption adds. */
export const sealOverhead = headerBytes + tagBytes;

const noHeader = new Uint8Array(0);

type Cipher = "aes-128-gcm" | "aes-192-gcm" | "aes-256-gcm";

interface Key {
  readonly bytes: Buffer;
  readonly object: KeyObject;
  readonly cipher: Cipher;
}

/**
 * Returns 12 bytes that it never returned before, because a repeated nonce breaks AES-GCM. They are valid until the
 * next call.
 */
export type NonceSource = () => Uint8Array;

/**
 * The encryption keys of a cluster. The primary key encrypts; every key decrypts. To replace a key without losing
 * messages, install the new one on all nodes, then make it the primary key on all nodes, then remove the old one.
 */
export class Keyring {
  /** The primary key comes first. */
  #keys: readonly Key[];
  readonly #nonce: NonceSource;

  /**
   * The first of `keys` is the primary key. Throws GOSSIP_KEY when there is no key, or when one does not have 16, 24 or
   * 32 bytes.
   */
  constructor(keys: readonly Uint8Array[], nonce: NonceSource = randomNonces()) {
    if (keys.length === 0) throw new WeftError("GOSSIP_KEY", "a keyring needs at least one key");
    this.#keys = [];
    this.#nonce = nonce;
    for (const key of keys) this.install(key);
  }

  /** All keys. The primary key comes first. */
  get keys(): readonly Uint8Array[] {
    return this.#keys.map(({ bytes }) => Uint8Array.from(bytes));
  }

  get primary(): Uint8Array {
    return Uint8Array.from(this.#primary().bytes);
  }

  /** Adds a key for decryption. Does nothing if it is installed already. Throws GOSSIP_KEY for a wrong length. */
  install(key: Uint8Array): void {
    const cipher = cipherOf(key);
    if (this.#find(key) !== undefined) return;
    const bytes = Buffer.from(key);
    this.#keys = [...this.#keys, { bytes, object: createSecretKey(bytes), cipher }];
  }

  /** Makes `key` the primary key. Throws GOSSIP_KEY when it is not installed. */
  use(key: Uint8Array): void {
    const found = this.#find(key);
    if (found === undefined)
      throw new WeftError("GOSSIP_KEY", "the key is not in the keyring: install it first");
    this.#keys = [found, ...this.#keys.filter((one) => one !== found)];
  }

  /** Removes a key. Does nothing if it is not installed. Throws GOSSIP_KEY for the primary key. */
  remove(key: Uint8Array): void {
    const found = this.#find(key);
    if (found === undefined) return;
    if (found === this.#primary())
      throw new WeftError("GOSSIP_KEY", "the primary key cannot be removed: use another key first");
    this.#keys = this.#keys.filter((one) => one !== found);
  }

  /**
   * Encrypts `plain` with the primary key. The result begins with `header`, which is authenticated but not encrypted.
   */
  seal(plain: Uint8Array, header: Uint8Array = noHeader): Buffer {
    const { cipher: name, object } = this.#primary();
    const nonce = this.#nonce();
    const cipher = createCipheriv(name, object, nonce);
    if (header.length > 0) cipher.setAAD(header);
    const sealed = Buffer.allocUnsafe(header.length + plain.length + sealOverhead);
    sealed.set(header, 0);
    let at = header.length;
    sealed[at++] = version;
    sealed.set(nonce, at);
    at += nonceBytes;
    const ciphered = cipher.update(plain);
    sealed.set(ciphered, at);
    at += ciphered.length;
    cipher.final();
    sealed.set(cipher.getAuthTag(), at);
    return sealed;
  }

  /** Decrypts what follows the header in the result of {@link seal}. Returns undefined when no key fits or the data was changed. */
  open(sealed: Buffer, header: Uint8Array = noHeader): Buffer | undefined {
    if (sealed[0] !== version || sealed.length < sealOverhead) return undefined;
    for (const key of this.#keys) {
      const plain = openWith(key, sealed, header);
      if (plain !== undefined) return plain;
    }
    return undefined;
  }

  #find(key: Uint8Array): Key | undefined {
    return this.#keys.find(({ bytes }) => bytes.equals(key));
  }

  #primary(): Key {
    const [primary] = this.#keys;
    if (primary === undefined) throw new WeftError("INTERNAL", "the keyring has no key");
    return primary;
  }
}

function openWith({ cipher, object }: Key, sealed: Buffer, header: Uint8Array): Buffer | undefined {
  const decipher = createDecipheriv(cipher, object, sealed.subarray(1, headerBytes));
  if (header.length > 0) decipher.setAAD(header);
  decipher.setAuthTag(sealed.subarray(sealed.length - tagBytes));
  const plain = decipher.update(sealed.subarray(headerBytes, sealed.length - tagBytes));
  try {
    decipher.final();
    return plain;
  } catch {
    return undefined; // encrypted with another key, or changed in transit
  }
}

function cipherOf(key: Uint8Array): Cipher {
  if (key.length === 16) return "aes-128-gcm";
  if (key.length === 24) return "aes-192-gcm";
  if (key.length === 32) return "aes-256-gcm";
  throw new WeftError("GOSSIP_KEY", `key of ${key.length} bytes: it must have 16, 24 or 32`);
}

/**
 * Returns a source of random nonces. It fetches 256 at a time, because one system call for each nonce would cost more
 * than the encryption.
 */
function randomNonces(): NonceSource {
  const pool = Buffer.alloc(256 * nonceBytes);
  let at = pool.length;
  return () => {
    if (at === pool.length) {
      randomFillSync(pool);
      at = 0;
    }
    at += nonceBytes;
    return pool.subarray(at - nonceBytes, at);
  };
}
