import type { ImageRemoval } from "../api/index.ts";
import { compact, findByPrefix, type Id, shortId, WeftError } from "../core/index.ts";
import type { StoreReader, Transaction } from "../store/index.ts";
import { type ImageRecord, imageTable, isTag } from "./image-record.ts";
import { fullName, parseImageName, shortName } from "./registry/index.ts";

/** Returns the names of the sandboxes that have an image. */
export type UsersOf = (image: Id) => readonly string[];

/** Returns the image with a name, an id, or the beginning of an id. Throws INVALID_NAME and AMBIGUOUS_ID. */
export function lookUp(reader: StoreReader, reference: string): ImageRecord | undefined {
  const images = imageTable.list(reader);
  const name = fullName(parseImageName(reference));
  const named = images.find(({ names }) => names.includes(name));
  if (named !== undefined) return named;
  // A short word such as `db` or `cafe` is a name. The wrong image would run otherwise, instead of a pull.
  const digits = /^(?:sha256:)?([0-9a-f]{12,64})$/.exec(reference)?.[1] ?? "";
  const id = findByPrefix(
    images.map((image) => image.id),
    digits,
  );
  return images.find((image) => image.id === id);
}

/** Like {@link lookUp}, but throws IMAGE_NOT_FOUND. */
export function findImage(reader: StoreReader, reference: string): ImageRecord {
  const image = lookUp(reader, reference);
  if (image !== undefined) return image;
  throw new WeftError("IMAGE_NOT_FOUND", `no such image: ${reference}; weft image ls lists the images`);
}

/**
 * Records an image with further full names. Other images lose these names. `pulledAs` marks a pull for a task. Without it, the image
 * becomes the user's for good.
 */
export function putImage(
  transaction: Transaction,
  { pulledAs: _, ...image }: ImageRecord,
  added: readonly string[],
  pulledAs?: string,
): ImageRecord {
  for (const other of imageTable.list(transaction)) {
    const names = other.names.filter((name) => !added.includes(name));
    if (names.length < other.names.length) imageTable.put(transaction, other.id, { ...other, names });
  }
  const existing = imageTable.get(transaction, image.id);
  const names = [...new Set([...(existing?.names ?? []), ...added])];
  const isUserOwned = existing !== undefined && existing.pulledAs === undefined;
  const record = { ...image, names, ...(!isUserOwned && compact({ pulledAs })) };
  imageTable.put(transaction, image.id, record);
  return record;
}

/** Removes a name, and with the last tag the image. An id stands for all names. Throws IMAGE_NOT_FOUND and IMAGE_IN_USE. */
export function removeImage(
  transaction: Transaction,
  reference: string,
  { force, usersOf }: { readonly force: boolean; readonly usersOf: UsersOf },
): ImageRemoval {
  const image = findImage(transaction, reference);
  const name = fullName(parseImageName(reference));
  const isById = !image.names.includes(name);
  const others = image.names.filter((one) => one !== name);
  if (!isById && others.some(isTag)) return untag(transaction, image, [name]);
  if (others.filter(isTag).length > 1 && !force)
    throw new WeftError(
      "IMAGE_IN_USE",
      `image ${shortId(image.id)} has several names: remove each of them, or use --force`,
    );
  const users = usersOf(image.id);
  if (users.length === 0) return deleteImage(transaction, image);
  if (force && image.names.length > 0) return untag(transaction, image, image.names);
  throw new WeftError(
    "IMAGE_IN_USE",
    `image ${reference} is in use by sandbox ${users.slice(0, 3).join(", ")}: remove the sandbox first`,
  );
}

/** Removes the images without a sandbox: with `all` all of them, and otherwise those without a tag. */
export function pruneImages(transaction: Transaction, all: boolean, usersOf: UsersOf): ImageRemoval {
  const removals = imageTable
    .list(transaction)
    .filter(({ id, names }) => (all || !names.some(isTag)) && usersOf(id).length === 0)
    .map((image) => deleteImage(transaction, image));
  return {
    Untagged: removals.flatMap(({ Untagged }) => Untagged),
    Deleted: removals.flatMap(({ Deleted }) => Deleted),
  };
}

function untag(transaction: Transaction, image: ImageRecord, gone: readonly string[]): ImageRemoval {
  const names = image.names.filter((name) => !gone.includes(name));
  imageTable.put(transaction, image.id, { ...image, names });
  return { Untagged: gone.map(shortName), Deleted: [] };
}

function deleteImage(transaction: Transaction, { id, names }: ImageRecord): ImageRemoval {
  imageTable.delete(transaction, id);
  return { Untagged: names.map(shortName), Deleted: [id] };
}
