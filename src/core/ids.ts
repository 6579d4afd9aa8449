import type { Random } from "./clock.ts";
import { WeftError } from "./errors.ts";

declare const idBrand: unique symbol;

/** The id of a network, endpoint or sandbox: 64 lower-case hexadecimal digits, like Docker's. */
export type Id = string & { readonly [idBrand]: true };

const fullId = /^[0-9a-f]{64}$/;
const idPrefix = /^[0-9a-f]{1,64}$/;

/** Returns a new random id. */
export function newId(random: Random): Id {
  return Buffer.from(random.bytes(32)).toString("hex") as Id; // 32 bytes give 64 hex digits
}

/** Whether `text` is a complete id. */
export function isId(text: string): text is Id {
  return fullId.test(text);
}

/** Returns the first 12 digits, which are shown to people and used in names of links. */
export function shortId(id: string): string {
  return id.slice(0, 12);
}

/**
 * Returns the id that begins with `prefix`, or undefined if there is none. Throws AMBIGUOUS_ID if there are several and
 * none is equal to `prefix`.
 */
export function findByPrefix(ids: Iterable<Id>, prefix: string): Id | undefined {
  if (!idPrefix.test(prefix)) return undefined;
  const matches: Id[] = [];
  for (const id of ids) {
    if (id === prefix) return id;
    if (id.startsWith(prefix)) matches.push(id);
  }
  if (matches.length > 1) {
    throw new WeftError(
      "AMBIGUOUS_ID",
      `${prefix} is ambiguous (${matches.length} matches found based on ID prefix): give more digits`,
    );
  }
  return matches[0];
}

/** The least number of an id's digits that select something to delete. */
const digitsToDelete = 4;

const notFound = {
  network: "NETWORK_NOT_FOUND",
  container: "CONTAINER_NOT_FOUND",
  service: "SERVICE_NOT_FOUND",
  secret: "SECRET_NOT_FOUND",
  config: "SECRET_NOT_FOUND",
} as const;

/**
 * Throws that an object was not found if a user wants to delete it by fewer than four digits of its id.
 * They are probably a mistyped name.
 */
export function refuseShortId(what: keyof typeof notFound, reference: string, name: string): void {
  if (reference === name || reference.length >= digitsToDelete) return;
  throw new WeftError(
    notFound[what],
    `${what} ${reference} not found: to remove ${what} ${name} by its id, give at least ${digitsToDelete} digits`,
  );
}
