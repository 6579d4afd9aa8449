import { isWeftError, WeftError } from "../core/index.ts";
import { type ExposedPort, parseExposedRange } from "../network/ports/index.ts";
import type { Filters } from "./schema/index.ts";

/** The filters that a list endpoint supports, by key. */
export type FilterKeys<T> = Readonly<Record<string, FilterKey<T>>>;

/** Implements one filter: a predicate, or a `read` function that builds one or throws INVALID_OPTION. */
export type FilterKey<T> =
  ((item: T, value: string) => boolean) | { readonly read: (value: string) => (item: T) => boolean };

/**
 * Compiles filters into a predicate. Keys are ANDed and a key's values are ORed, except that `label` values
 * are ANDed. A trailing `!` negates a key. Throws INVALID_OPTION for an unknown key.
 */
export function filterBy<T>(filters: Filters, keys: FilterKeys<T>): (item: T) => boolean {
  const tests = Object.entries(filters).map(([rawKey, values]) => {
    const isNegated = rawKey.endsWith("!");
    const key = isNegated ? rawKey.slice(0, -1) : rawKey;
    const matcher = Object.hasOwn(keys, key) ? keys[key] : undefined;
    if (matcher === undefined) {
      throw new WeftError(
        "INVALID_OPTION",
        `invalid filter ${JSON.stringify(rawKey)}: must be one of ${Object.keys(keys).join(", ")}`,
      );
    }
    const predicates = values.map((value) =>
      typeof matcher === "function" ? (item: T) => matcher(item, value) : matcher.read(value),
    );
    if (isNegated) return (item: T) => !predicates.some((matches) => matches(item));
    if (key === "label" || key === "node.label")
      return (item: T) => predicates.every((matches) => matches(item));
    return (item: T) => predicates.some((matches) => matches(item));
  });
  return (item) => tests.every((test) => test(item));
}

/**
 * The `id` and `name` filters. As in Docker, `name` is a regular expression that may match a leading slash
 * (`^/web$`), and `id` matches an ID prefix.
 */
export const identityKeys: Readonly<
  Record<"id" | "name", FilterKey<{ readonly id: string; readonly name: string }>>
> = {
  id: {
    read: (value) => {
      const pattern = parsePattern("id", value);
      return ({ id }) => id.search(pattern) === 0;
    },
  },
  name: {
    read: (value) => {
      const pattern = parsePattern("name", value);
      return ({ name }) => pattern.test(name) || pattern.test(`/${name}`);
    },
  },
};

/**
 * Parses a regular expression with optional Go-style flags, such as `(?i)web`. Throws INVALID_OPTION. ReDoS
 * (`(a+)+$`) is not a concern, because full access is equivalent to root, and read-only users' patterns are restricted.
 */
function parsePattern(key: string, value: string): RegExp {
  const [, flags = "", pattern = ""] = /^(?:\(\?([ims]+)\))?(.*)$/s.exec(value) ?? [];
  try {
    return new RegExp(pattern, flags);
  } catch (error) {
    throw new WeftError(
      "INVALID_OPTION",
      `invalid filter ${key}=${value}: must be a regular expression, such as ^web$`,
      { cause: error },
    );
  }
}

/** Returns true if the labels contain `key` or `key=value`. */
export function hasLabel(labels: Readonly<Record<string, string>>, wanted: string): boolean {
  const [, key = wanted, value] = /^([^=]*)=(.*)$/s.exec(wanted) ?? [];
  if (!Object.hasOwn(labels, key)) return false;
  return value === undefined || labels[key] === value;
}

/** Parses `true`, `false`, `1` and `0`, as Docker's filters do. Throws INVALID_OPTION. */
export function parseFlag(key: string, value: string): boolean {
  if (value === "true" || value === "1") return true;
  if (value === "false" || value === "0") return false;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid filter ${key}=${value}: must be ${key}=true or ${key}=false`,
  );
}

/** Builds a boolean filter. `flagOf` returns the item's value to compare. */
export function flagFilter<T>(key: string, flagOf: (item: T) => boolean): FilterKey<T> {
  return {
    read: (value) => {
      const expected = parseFlag(key, value);
      return (item) => flagOf(item) === expected;
    },
  };
}

/** Returns `value` if it is one of `known`. Throws INVALID_OPTION. */
export function parseEnum(key: string, value: string, known: readonly string[]): string {
  if (known.includes(value)) return value;
  throw new WeftError("INVALID_OPTION", `invalid filter ${key}=${value}: must be one of ${known.join(", ")}`);
}

/** Builds a case-insensitive enum filter. `fieldOf` returns the item's value to compare. */
export function enumFilter<T>(
  key: string,
  known: readonly string[],
  fieldOf: (item: T) => string,
): FilterKey<T> {
  return {
    read: (value) => {
      const expected = parseEnum(key, value.toLowerCase(), known);
      return (item) => fieldOf(item) === expected;
    },
  };
}

/** Compiles a port filter such as `80` or `8080-8090/udp` into a predicate. Throws INVALID_OPTION. */
export function parsePorts(key: string, value: string): (ports: readonly ExposedPort[]) => boolean {
  try {
    const { protocol, first, last } = parseExposedRange(value);
    return (ports) => ports.some((one) => one.protocol === protocol && one.port >= first && one.port <= last);
  } catch (error) {
    if (!isWeftError(error, "INVALID_PORT")) throw error;
    throw new WeftError(
      "INVALID_OPTION",
      `invalid filter ${key}=${value}: must be PORT[-PORT][/PROTOCOL], such as 80 or 8080-8090/udp`,
      { cause: error },
    );
  }
}
