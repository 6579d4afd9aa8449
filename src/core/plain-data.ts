import { types } from "node:util";

/**
 * Serializes plain data so that two values produce the same string if and only if they are deeply equal. The
 * output is JSON with sorted keys and no undefined properties, extended for values that JSON cannot
 * represent: `5n` for a bigint, `x"00ff"` for bytes, `NaN` and `undefined`. Throws TypeError for a KeyObject.
 */
export function canonicalJson(value: unknown): string {
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "number") return String(value);
  if (Array.isArray(value)) return `[${value.map(canonicalJson).join(",")}]`;
  if (value instanceof Uint8Array) return `x"${Buffer.from(value).toString("hex")}"`;
  if (types.isKeyObject(value)) throw new TypeError("cannot serialize a secret key");
  if (typeof value === "object" && value !== null) {
    const members = Object.entries(value)
      .filter(([, member]) => member !== undefined)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([key, member]) => `${JSON.stringify(key)}:${canonicalJson(member)}`);
    return `{${members.join(",")}}`;
  }
  return JSON.stringify(value) ?? "undefined";
}

/** Deep equality for plain data. Equivalent to comparing {@link canonicalJson} output, but faster. */
export function deepEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null)
    return Number.isNaN(a) && Number.isNaN(b);
  if (a instanceof Uint8Array || b instanceof Uint8Array)
    return a instanceof Uint8Array && b instanceof Uint8Array && Buffer.compare(a, b) === 0;
  if (Array.isArray(a) || Array.isArray(b)) return Array.isArray(a) && Array.isArray(b) && equalLists(a, b);
  if (types.isKeyObject(a) || types.isKeyObject(b))
    return types.isKeyObject(a) && types.isKeyObject(b) && a.equals(b);
  return equalMembers(a as Members, b as Members); // not null and not an array
}

type Members = Readonly<Record<string, unknown>>;

function equalLists(a: readonly unknown[], b: readonly unknown[]): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (!deepEqual(a[i], b[i])) return false;
  return true;
}

function equalMembers(a: Members, b: Members): boolean {
  let defined = 0;
  for (const key of Object.keys(a)) {
    if (a[key] === undefined) continue;
    if (!Object.hasOwn(b, key) || !deepEqual(a[key], b[key])) return false;
    defined++;
  }
  for (const key of Object.keys(b)) if (b[key] !== undefined) defined--;
  return defined === 0;
}

/** Returns a copy of `value` without undefined properties, so missing and undefined compare equal. */
export function compact<T extends object>(value: T): Compact<T> {
  const copy: Record<string, unknown> = {};
  for (const key in value) if (value[key] !== undefined) copy[key] = value[key];
  return copy as Compact<T>; // undefined values were dropped
}

/** `T` with its possibly undefined properties made optional. */
export type Compact<T> = {
  readonly [K in keyof T as undefined extends T[K] ? never : K]: T[K];
} & { readonly [K in keyof T as undefined extends T[K] ? K : never]?: Exclude<T[K], undefined> };
