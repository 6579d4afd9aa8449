import { messageOf, WeftError } from "../index.ts";
import type { StoreKey, StoreValue } from "./store.ts";

/** Maximum nesting depth. No valid record comes close, and the limit also catches cycles. */
const maxDepth = 500;

/** Sentinel returned by {@link tryCopy} for a value that JSON cannot represent. */
const notJson = Symbol("not JSON");

/**
 * Returns a deep-frozen copy that readers can safely share. As in a JSON round trip, undefined properties are
 * dropped and -0 becomes 0. Throws INTERNAL with the offending path for anything JSON cannot represent:
 * undefined, NaN, infinities, bigints, functions, symbols, sparse arrays, class instances and cycles.
 */
export function frozenCopy(key: StoreKey, value: StoreValue): StoreValue {
  const copy = tryCopy(value, 0);
  if (copy === notJson) checkJson(key, value, []); // slow path that locates the bad value for the error message
  return copy;
}

function tryCopy(value: unknown, depth: number): unknown {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return value;
  if (typeof value === "number") return Number.isFinite(value) ? value + 0 : notJson; // -0 + 0 is 0
  if (typeof value !== "object" || depth >= maxDepth) return notJson;
  if (Array.isArray(value)) {
    const items: unknown[] = [];
    for (const item of value) {
      items.push(tryCopy(item, depth + 1));
      if (items.at(-1) === notJson) return notJson;
    }
    return Object.freeze(items);
  }
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype !== Object.prototype && prototype !== null) return notJson;
  const members: Record<string, unknown> = {};
  for (const name of Object.keys(value)) {
    const member: unknown = value[name as keyof typeof value]; // from Object.keys()
    if (member === undefined) continue;
    const copy = tryCopy(member, depth + 1);
    if (copy === notJson) return notJson;
    if (name === "__proto__") Object.defineProperty(members, name, { value: copy, enumerable: true });
    else members[name] = copy;
  }
  return Object.freeze(members);
}

/** Parses a stored value. Throws STORE on invalid JSON, which means that the store is corrupt. */
export function decodeValue(key: StoreKey, text: string): StoreValue {
  try {
    return JSON.parse(text);
  } catch (cause) {
    const what = `the stored value of ${key} is not JSON: ${messageOf(cause)}`;
    throw new WeftError("STORE", `${what}. The database is corrupt. Restore from a backup`, {
      cause: new Error(what, { cause }),
    });
  }
}

function checkJson(key: StoreKey, value: unknown, path: (string | number)[]): void {
  switch (typeof value) {
    case "string":
    case "boolean":
      return;
    case "number":
      if (Number.isFinite(value)) return;
      throw invalid(key, path, String(value));
    case "object":
      if (value === null) return;
      if (path.length >= maxDepth) throw invalid(key, path.slice(0, 3), "a value nested this deeply");
      if (Array.isArray(value)) checkItems(key, value, path);
      else checkMembers(key, value, path);
      return;
    default:
      throw invalid(key, path, value === undefined ? "undefined" : `a ${typeof value}`);
  }
}

function checkItems(key: StoreKey, items: readonly unknown[], path: (string | number)[]): void {
  // Read by index, so that a hole counts as undefined.
  for (let i = 0; i < items.length; i++) {
    path.push(i);
    checkJson(key, items[i], path);
    path.pop();
  }
}

function checkMembers(key: StoreKey, value: object, path: (string | number)[]): void {
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype !== Object.prototype && prototype !== null) {
    throw invalid(key, path, `an instance of ${value.constructor?.name || "a class"}`);
  }
  for (const [name, member] of Object.entries(value)) {
    if (member === undefined) continue;
    path.push(name);
    checkJson(key, member, path);
    path.pop();
  }
}

function invalid(key: StoreKey, path: readonly (string | number)[], what: string): WeftError {
  const where = path.length === 0 ? "" : ` at ${path.join(".")}`;
  return new WeftError("INTERNAL", `invalid value for ${key}${where}: JSON cannot represent ${what}`);
}
