// Encodes endpoints as gossip entries. A signature only proves who wrote an entry, so its content is untrusted.

import { z } from "zod";
import {
  type Id,
  type IpAddress,
  isId,
  parseAddress,
  parseMac,
  parseUntrustedJson,
  unprintable,
  WeftError,
} from "../../core/index.ts";
import type { RemoteRecord } from "../../network/cnm/index.ts";
import { type Announcement, TableEntry } from "../../network/drivers/index.ts";
import { Backend } from "../../network/load-balancer/index.ts";
import { LabelDigests } from "../../network/policy-rules/index.ts";
import { listOf, maxEntryBytes } from "../protocol.ts";

/** Maximum names per endpoint, and maximum name length (RFC 1035 §2.3.4). */
const maxNames = 256;
const maxNameLength = 255;
/** Maximum number of values a driver can publish for an endpoint. */
const maxAnnounced = 16;

/** Builds a schema that validates and converts a string with `parse`. */
function parsed<T>(parse: (text: string) => T) {
  return z
    .string()
    .max(64)
    .transform((text, context) => {
      try {
        return parse(text);
      } catch {
        context.issues.push({ code: "custom", input: text }); // readEntry() names the field
        return z.NEVER;
      }
    });
}

const Entry = z.object({
  names: listOf(
    z
      .string()
      .min(1)
      .max(maxNameLength)
      .refine((name) => !unprintable.test(name)),
    maxNames,
  ),
  /** A cluster network has at most one subnet per address family. */
  addresses: listOf(parsed(parseAddress), 2),
  macAddress: parsed(parseMac).optional(),
  entry: TableEntry.optional(),
  vtep: parsed(parseAddress),
  /** The publishing node's IPsec epoch; see IpsecPeers. */
  epoch: z.string().regex(/^[0-9a-f]{28}$/),
  // Check the key count first, because z.record() creates an issue for every invalid key.
  announced: z
    .custom((members) => typeof members === "object" && Object.keys(members ?? {}).length <= maxAnnounced)
    .pipe(z.record(z.string().max(maxNameLength), z.string().max(2048)))
    .optional(),
  backend: Backend.optional(),
  labels: LabelDigests.optional(),
  since: z.number().optional(),
});

/** The node-level fields included in every entry a node publishes. */
export interface EntryAuthor {
  readonly vtep: IpAddress;
  readonly epoch: string;
}

/** Serializes an endpoint as a gossip value. The entry's key is the endpoint ID. */
export function writeEntry(
  { id: _, network: __, ...endpoint }: Announcement,
  { vtep, epoch }: EntryAuthor,
): string {
  return JSON.stringify({ ...endpoint, vtep, epoch });
}

/** Parses an entry, or returns why it is invalid. The reason is safe to log: it quotes no input. */
export function readEntry(network: Id, node: Id, key: string, value: string): RemoteRecord | string {
  if (!isId(key)) return "key is not a valid ID";
  if (Buffer.byteLength(value) > maxEntryBytes) return `entry exceeds ${maxEntryBytes} bytes`;
  try {
    const { data, error } = Entry.safeParse(parseUntrustedJson(value));
    if (data !== undefined) return { ...data, id: key, network, node };
    const [field] = error.issues[0]?.path ?? [];
    return field === undefined ? "entry is not an object" : `field ${String(field)} is invalid or too long`;
  } catch (error) {
    // The schema can also throw, for example when it compares an object's `length`.
    return error instanceof SyntaxError ? "entry is not valid JSON" : "a field has the wrong type";
  }
}

const worstCaseAuthor = {
  vtep: parseAddress("fdff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"),
  epoch: "0".repeat(28),
};

/** Throws INVALID_OPTION if other nodes would reject the gossip entry for a local endpoint. */
export function checkAnnouncement(announcement: Announcement): void {
  const { id, network } = announcement;
  const read = readEntry(network, id, id, writeEntry(announcement, worstCaseAuthor));
  if (typeof read === "string")
    throw new WeftError(
      "INVALID_OPTION",
      announcement.entry === undefined
        ? `cannot publish this endpoint to other nodes: ${read}. Use fewer or shorter aliases`
        : "driver table entry is too long: the table name and key are limited to 255 characters, and the value to 2048",
    );
}
