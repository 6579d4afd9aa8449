// The parts of which the schemas of records are made. A schema checks a record's shape. Limits belong to the border at which the data
// comes in: a record that was once written has to stay readable.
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
} from "../core/index.ts";

/** Returns the schema of a record, or of an object in a record. */
export function recordOf<Shape extends z.ZodRawShape>(shape: Shape) {
  return z.strictObject(shape).readonly();
}

/** Returns the schema of a list in a record. */
export function arrayOf<Item extends z.ZodType>(item: Item) {
  return z.array(item).readonly();
}

/** Returns the schema of values by their names, such as labels. */
export function mapOf<Value extends z.ZodType>(value: Value) {
  return z.record(z.string(), value).readonly();
}

/** Returns a schema that checks only the shape of a value. A record needs it for a schema of the border, which also has limits. */
export function withoutLimits<T>(schema: z.ZodType<T>): z.ZodType<T> {
  const harmless = ["too_small", "too_big", "unrecognized_keys"];
  return z.custom<T>((value) => {
    const issues = schema.safeParse(value).error?.issues ?? [];
    return issues.every(({ code }) => harmless.includes(code));
  });
}

function textOf<T extends string>(what: string, isValid: (text: string) => boolean) {
  return z.custom<T>((text) => typeof text === "string" && isValid(text), `expected ${what}`);
}

function isCidr(text: string): boolean {
  const [address = "", length = ""] = text.split("/");
  return isIP(address) !== 0 && /^\d{1,3}$/.test(length);
}

/** The id of a node, network, endpoint, sandbox, service or task. */
export const IdText = textOf<Id>("an id", isId);
/** An address family. */
export const FamilyNumber = z.literal([4, 6]);
/** An IPv4 or IPv6 address. */
export const AddressText = textOf<IpAddress>("an address", (text) => isIP(text) !== 0);
/** A subnet, such as 10.0.0.0/24. */
export const PrefixText = textOf<Prefix>("a subnet", isCidr);
/** An address with the length of its subnet, such as 10.0.0.7/24. */
export const InterfaceAddressText = textOf<InterfaceAddress>("an address with a length", isCidr);
/** A MAC address in lower case, with colons. */
export const MacText = textOf<MacAddress>("a MAC address", (text) =>
  /^([\da-f]{2}:){5}[\da-f]{2}$/.test(text),
);

/** Returns what is wrong with a record that is about to be written, without its value. Undefined if {@link readRecord} will take it. */
export function faultOf(schema: z.ZodType, record: unknown): string | undefined {
  const wrong = schema.safeParse(record).error?.issues.find(({ code }) => code !== "unrecognized_keys");
  return wrong && `invalid value for ${wrong.path.join(".") || "the record"}: ${wrong.message}`;
}

/**
 * Returns a stored value as a record. `name` says where the value is from. Throws STORE, without the value: it may be a secret.
 *
 * A record with unknown fields is from a newer weft. The result keeps these fields, so that a change by this weft loses none.
 */
export function readRecord<R>(schema: z.ZodType<R>, name: string, value: unknown): R {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const wrong = result.error.issues.find(({ code }) => code !== "unrecognized_keys");
  if (wrong === undefined) return value as R; // the schema has checked all fields that it knows
  const part = wrong.path.length === 0 ? "it" : `its field ${wrong.path.join(".")}`;
  const problem = `cannot read the record ${name}, because ${part} is invalid`;
  throw new WeftError("STORE", `${problem}: use the weft that wrote it, or restore a backup`, {
    details: { problem },
  });
}
