// Building blocks for record schemas, which validate only the shape. Limits are enforced at the API boundary
// instead, because a stored record must always remain readable.
import { isIP } from "node:net";
import { z } from "zod";
import {
  type Id,
  type InterfaceAddress,
  type IpAddress,
  isId,
  type MacAddress,
  type Prefix,
  WeftError,
} from "../index.ts";

/** Builds a strict, read-only schema for a record or nested object. */
export function recordOf<Shape extends z.ZodRawShape>(shape: Shape) {
  return z.strictObject(shape).readonly();
}

export function arrayOf<Item extends z.ZodType>(item: Item) {
  return z.array(item).readonly();
}

/** Builds a schema for a read-only map with string keys, such as labels. */
export function mapOf<Value extends z.ZodType>(value: Value) {
  return z.record(z.string(), value).readonly();
}

/**
 * Maps a schema that validates with its own code to a plain schema of the same shape, because zod can't see into
 * it. test/stability/formats uses this to detect changes to stored records and messages.
 */
export const plainSchemas = new WeakMap<z.ZodType, z.ZodType>();

/** Relaxes an API schema for use in stored records by ignoring size limits and unknown keys. */
export function withoutLimits<T>(schema: z.ZodType<T>): z.ZodType<T> {
  const ignored = ["too_small", "too_big", "unrecognized_keys"];
  const relaxed = z.custom<T>((value) => {
    const issues = schema.safeParse(value).error?.issues ?? [];
    return issues.every(({ code }) => ignored.includes(code));
  });
  plainSchemas.set(relaxed, schema);
  return relaxed;
}

function textOf<T extends string>(what: string, isValid: (text: string) => boolean) {
  return z.custom<T>((text) => typeof text === "string" && isValid(text), `expected ${what}`);
}

function isCidr(text: string): boolean {
  const [address = "", length = ""] = text.split("/");
  return isIP(address) !== 0 && /^\d{1,3}$/.test(length);
}

/** The ID of a node, network, endpoint, sandbox, service or task. */
export const IdText = textOf<Id>("an ID", isId);
export const FamilyNumber = z.literal([4, 6]);
/** An IPv4 or IPv6 address. */
export const AddressText = textOf<IpAddress>("an address", (text) => isIP(text) !== 0);
/** A subnet, such as 10.0.0.0/24. */
export const PrefixText = textOf<Prefix>("a subnet", isCidr);
/** An address with a prefix length, such as 10.0.0.7/24. */
export const InterfaceAddressText = textOf<InterfaceAddress>("an address in CIDR notation", isCidr);
/** A lowercase, colon-separated MAC address. */
export const MacText = textOf<MacAddress>("a MAC address", (text) =>
  /^([\da-f]{2}:){5}[\da-f]{2}$/.test(text),
);

/**
 * Validates a record before a write. Returns an error message, or undefined if the record is valid. The
 * message never includes the value.
 */
export function recordError(schema: z.ZodType, record: unknown): string | undefined {
  const issue = schema.safeParse(record).error?.issues.find(({ code }) => code !== "unrecognized_keys");
  return issue && `invalid value for ${issue.path.join(".") || "the record"}: ${issue.message}`;
}

/**
 * Parses a stored value as a record, or throws STORE. The error includes `name` but not the value, which may
 * be a secret.
 *
 * Unknown fields are ignored, as they are on a write.
 */
export function readRecord<R>(schema: z.ZodType<R>, name: string, value: unknown): R {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const issue = result.error.issues.find(({ code }) => code !== "unrecognized_keys");
  if (issue === undefined) return value as R; // all known fields have been validated
  const part = issue.path.length === 0 ? "it" : `field ${issue.path.join(".")}`;
  const problem = `cannot read record ${name} because ${part} is invalid`;
  throw new WeftError("STORE", `${problem}. Use the weft version that wrote it, or restore from a backup`, {
    details: { problem },
  });
}
