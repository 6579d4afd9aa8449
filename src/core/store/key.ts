import { WeftError } from "../index.ts";
import type { StoreKey } from "./store.ts";

/** Maximum key length in bytes. It fits an index entry with the longest value and key, and LMDB allows 1,978. */
export const maxKeyLength = 1500;

/** DEL is the escape character of table-key.ts. */
const printable = /^[ -\x7f]*$/;

/** Throws INTERNAL unless `key` is 1 to 1,500 printable ASCII characters. A `Table` accepts any string. */
export function checkKey(key: StoreKey): void {
  if (key === "") throw new WeftError("INTERNAL", "invalid store key: must not be empty");
  checkPrefix(key);
}

/** Like {@link checkKey}, but also accepts the empty prefix, which matches every key. */
export function checkPrefix(prefix: string): void {
  if (prefix.length > maxKeyLength) {
    throw new WeftError(
      "INTERNAL",
      `invalid store key: length ${prefix.length} exceeds the maximum of ${maxKeyLength} characters`,
    );
  }
  if (!printable.test(prefix)) {
    throw new WeftError("INTERNAL", `invalid store key ${JSON.stringify(prefix)}: must be printable ASCII`);
  }
}

/** Returns the exclusive upper bound for a prefix scan, or undefined for the empty prefix. */
export function endOfPrefix(prefix: string): string | undefined {
  if (prefix === "") return undefined;
  // Incrementing cannot overflow: the character after DEL sorts after all of ASCII in UTF-8 too.
  const last = prefix.charCodeAt(prefix.length - 1);
  return prefix.slice(0, -1) + String.fromCharCode(last + 1);
}
