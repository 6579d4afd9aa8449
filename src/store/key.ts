import { WeftError } from "../core/index.ts";
import type { StoreKey } from "./store.ts";

/** Maximum length of a key in bytes, which is also its number of characters, because keys are ASCII. */
const maxKeyLength = 500;

const printable = /^[ -~]*$/;

/**
 * Throws INTERNAL unless `key` has 1 to 500 printable ASCII characters. INTERNAL, because weft makes the keys, not its
 * users.
 */
export function checkKey(key: StoreKey): void {
  if (key === "") throw new WeftError("INTERNAL", "invalid store key: it is empty");
  checkPrefix(key);
}

/** Like {@link checkKey}, but also accepts the empty prefix, with which every key begins. */
export function checkPrefix(prefix: string): void {
  if (prefix.length > maxKeyLength) {
    throw new WeftError(
      "INTERNAL",
      `invalid store key: it has ${prefix.length} characters, at most ${maxKeyLength} are allowed`,
    );
  }
  if (!printable.test(prefix)) {
    throw new WeftError(
      "INTERNAL",
      `invalid store key ${JSON.stringify(prefix)}: it should be printable ASCII only`,
    );
  }
}

/**
 * Returns the first text after all keys that begin with `prefix`, or undefined for the empty prefix, which has no end.
 */
export function endOfPrefix(prefix: string): string | undefined {
  if (prefix === "") return undefined;
  // There is never a carry: the highest character of a key is "~", and the character after it is ASCII too.
  const last = prefix.charCodeAt(prefix.length - 1);
  return prefix.slice(0, -1) + String.fromCharCode(last + 1);
}
