import { createHash, timingSafeEqual, X509Certificate } from "node:crypto";
import { type Random, WeftError } from "../../core/index.ts";
import type { Role } from "./certificates.ts";

/** The parts of a join token. */
export interface JoinToken {
  /** The digest of the CA's certificate. By it, a joining node recognises the cluster's managers. */
  readonly caDigest: string;
  /** The cluster's data path port. A node checks that it is free before it joins. */
  readonly dataPort: number;
  /** Whether the nodes talk by WireGuard. A node then joins with a public key. */
  readonly usesWireguard: boolean;
  /** Whether the token expires and admits only one node. */
  readonly isSingleUse: boolean;
  /** Proves to a manager that a node may join. */
  readonly secret: string;
}

/**
 * Returns a new token for joining the cluster of the CA's certificate (PEM). Like Docker's `SWMTKN-1-…-…`, it has
 * the certificate's digest and a secret.
 */
export function createJoinToken(ca: string, dataPort: number, random: Random, usesWireguard = false): string {
  const port = String(dataPort).padStart(5, "0");
  return `WEFT-1-${digestOf(ca)}-${port}-${base36(random.bytes(16), 25)}${usesWireguard ? "-wg" : ""}`;
}

/** Returns a single-use token for the same cluster as a reusable token, with an unrelated secret. */
export function createSingleUseToken(reusable: string, random: Random): string {
  return reusable.replace(/[0-9a-z]{25}(?=(-wg)?$)/, `${base36(random.bytes(16), 25)}-once`);
}

/** Parses a join token. Throws INVALID_JOIN_TOKEN, without the secret in the message. */
export function parseJoinToken(text: string): JoinToken {
  const [, version, rest = ""] = /^WEFT-(\d+)-(.*)$/s.exec(text) ?? [];
  if (version === undefined)
    throw new WeftError("INVALID_JOIN_TOKEN", "invalid join token: it has to begin with WEFT-1-");
  if (version !== "1")
    throw new WeftError(
      "INVALID_JOIN_TOKEN",
      `the join token has version ${version}: update weft on this node`,
    );
  const [, caDigest, port, secret, once, wg] =
    /^([0-9a-z]{50})-([0-9]{5})-([0-9a-z]{25})(-once)?(-wg)?$/.exec(rest) ?? [];
  const length = (text.endsWith("-wg") ? 92 : 89) + (text.includes("-once") ? 5 : 0);
  if (caDigest === undefined || secret === undefined)
    throw new WeftError(
      "INVALID_JOIN_TOKEN",
      `invalid join token: it has ${text.length} characters instead of ${length}, or one is wrong: copy it again`,
    );
  return { caDigest, dataPort: Number(port), usesWireguard: Boolean(wg), isSingleUse: Boolean(once), secret };
}

/**
 * Returns the role that a node gets with a join token. `tokens` are those of the cluster. Throws JOIN_TOKEN_REJECTED if
 * it is none of them, and INVALID_JOIN_TOKEN.
 */
export function roleOfToken(token: string, tokens: Readonly<Record<Role, string>>): Role {
  const secret = Buffer.from(parseJoinToken(token).secret);
  for (const role of ["manager", "worker"] as const) {
    // The duration of === would tell how many characters are right.
    if (timingSafeEqual(secret, Buffer.from(parseJoinToken(tokens[role]).secret))) return role;
  }
  throw new WeftError(
    "JOIN_TOKEN_REJECTED",
    "the cluster does not have this join token: it may have been replaced: ask a manager for the current one",
  );
}

/** Returns the SHA-256 digest of a certificate (PEM) as it is written in join tokens. */
export function digestOf(certificate: string): string {
  return base36(createHash("sha256").update(new X509Certificate(certificate).raw).digest(), 50);
}

function base36(bytes: Uint8Array, length: number): string {
  return BigInt(`0x${Buffer.from(bytes).toString("hex")}`)
    .toString(36)
    .padStart(length, "0");
}
