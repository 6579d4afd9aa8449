import { hash } from "node:crypto";
import { WeftError } from "../index.ts";
import type { StoreKey } from "./store.ts";

/** Maximum key length. Keys are ASCII, so bytes and characters are equivalent. */
const maxKeyLength = 500;

const printable = /^[ -~]*$/;

/** Throws INTERNAL unless `key` is 1 to 500 printable ASCII characters. Keys are never user input. */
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

/** Whether `text` is short enough for a key, and has only the characters that a key may have. */
export function fitsInKey(text: string): boolean {
  return text.length <= maxKeyLength && printable.test(text);
}

/** Returns a path that a user chose as part of a key: the path itself if a key can hold it, or else its digest. */
export function pathInKey(path: string): string {
  return path.length <= 400 && printable.test(path) ? path : `#${hash("sha256", path)}`;
}

/** Returns the exclusive upper bound for a prefix scan, or undefined for the empty prefix. */
export function endOfPrefix(prefix: string): string | undefined {
  if (prefix === "") return undefined;
  // Incrementing cannot overflow: the highest key character is "~", and the next one is still ASCII.
  const last = prefix.charCodeAt(prefix.length - 1);
  return prefix.slice(0, -1) + String.fromCharCode(last + 1);
}
