// An endpoint as an entry of gossip. Every node has the key of the gossip, so an entry may come from a hostile node.

import { z } from "zod";
import { Backend } from "../../balancer/index.ts";
import type { RemoteRecord } from "../../cnm/index.ts";
import {
  type Id,
  type IpAddress,
  isId,
  parseAddress,
  parseForeignJson,
  parseMac,
  unprintable,
  WeftError,
} from "../../core/index.ts";
import { type Announcement, TableEntry } from "../../drivers/index.ts";
import { LabelDigests } from "../../policy/index.ts";
import { listOf, longestEntry } from "../protocol.ts";

/** The most names of an endpoint, and the longest name (RFC 1035 §2.3.4). */
const mostNames = 256;
const longestName = 255;
/** The most values that a driver can tell the other hosts about an endpoint. */
const mostAnnounced = 16;

/** A text that `parse` accepts, as what `parse` returns. */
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
      .max(longestName)
      .refine((name) => !unprintable.test(name)),
    mostNames,
  ),
  /** A cluster's network has one subnet of each family at most. */
  addresses: listOf(parsed(parseAddress), 2),
  macAddress: parsed(parseMac).optional(),
  entry: TableEntry.optional(),
  vtep: parsed(parseAddress),
  /** See IpsecPeers. */
  epoch: z.string().regex(/^[0-9a-f]{28}$/),
  // The count comes first, because a record describes each of its wrong members.
  announced: z
    .custom((members) => typeof members === "object" && Object.keys(members ?? {}).length <= mostAnnounced)
    .pipe(z.record(z.string().max(longestName), z.string().max(2048)))
    .optional(),
  backend: Backend.optional(),
  labels: LabelDigests.optional(),
});

/** What a node says in each of its entries about itself. */
export interface EntryAuthor {
  readonly vtep: IpAddress;
  readonly epoch: string;
}

/** Returns the value of an endpoint's entry. Its key is the endpoint's id. */
export function writeEntry(
  { id: _, network: __, ...endpoint }: Announcement,
  { vtep, epoch }: EntryAuthor,
): string {
  return JSON.stringify({ ...endpoint, vtep, epoch });
}

/** Returns the endpoint of an entry, or why it is none. The reason has no text of the entry, so it is safe to log. */
export function readEntry(network: Id, node: Id, key: string, value: string): RemoteRecord | string {
  if (!isId(key)) return "its key is no id";
  if (Buffer.byteLength(value) > longestEntry) return `it has more than ${longestEntry} bytes`;
  try {
    const { data, error } = Entry.safeParse(parseForeignJson(value));
    if (data !== undefined) return { ...data, id: key, network, node };
    const [field] = error.issues[0]?.path ?? [];
    return field === undefined ? "it is no object" : `its field ${String(field)} is invalid or too long`;
  } catch (error) {
    // A schema throws too, for example if it compares the `length` of an object.
    return error instanceof SyntaxError ? "it is no JSON" : "a field has the wrong type";
  }
}

const longestAuthor = {
  vtep: parseAddress("fdff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"),
  epoch: "0".repeat(28),
};

/** Throws INVALID_OPTION if the other nodes would drop the entry of one of this host's endpoints. */
export function checkAnnouncement(announcement: Announcement): void {
  const { id, network } = announcement;
  const read = readEntry(network, id, id, writeEntry(announcement, longestAuthor));
  if (typeof read === "string")
    throw new WeftError(
      "INVALID_OPTION",
      announcement.entry === undefined
        ? `the other nodes cannot be told of this endpoint, because ${read}: use fewer or shorter aliases`
        : "an entry of the driver's table is too long: its table and key can have 255 characters, and its value 2048",
    );
}
