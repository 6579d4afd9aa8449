import type { ImageRemoval } from "../../api/index.ts";
import { compact, findRecordByPrefix, type Id, shortId, WeftError } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { type ImageRecord, imageTable, isTag } from "./image-record.ts";
import { fullName, parseImageName, shortName } from "./registry/index.ts";

/** Returns the names of the containers that use an image. */
export type UsersOf = (image: Id) => readonly string[];

/** Looks up an image by name, ID or ID prefix. Throws INVALID_NAME or AMBIGUOUS_ID. */
export function lookUp(reader: StoreReader, reference: string): ImageRecord | undefined {
  const images = imageTable.list(reader);
  const name = fullName(parseImageName(reference));
  const named = images.find(({ names }) => names.includes(name));
  if (named !== undefined) return named;
  // Treat short hex strings such as `db` or `cafe` as names. Matching them as ID prefixes would run the wrong
  // image instead of pulling the right one.
  const digits = /^(?:sha256:)?([0-9a-f]{12,64})$/.exec(reference)?.[1] ?? "";
  return findRecordByPrefix(images, digits);
}

/** Like {@link lookUp}, but throws IMAGE_NOT_FOUND. */
export function findImage(reader: StoreReader, reference: string): ImageRecord {
  const image = lookUp(reader, reference);
  if (image !== undefined) return image;
  throw new WeftError("IMAGE_NOT_FOUND", `no such image: ${reference}. Run weft image ls to list images`);
}

/**
 * Stores an image and gives it the `added` names, removing them from any other image. Pass `pulledAs` if a
 * task pulled the image. Once an image has been stored without `pulledAs`, it is never garbage-collected.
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

/**
 * Untags an image, and deletes it if that was its last tag. Removing by ID removes all of its names. Throws
 * IMAGE_NOT_FOUND or IMAGE_IN_USE.
 */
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
      `image ${shortId(image.id)} has multiple tags. Remove each tag, or use --force`,
    );
  const users = usersOf(image.id);
  if (users.length === 0) return deleteImage(transaction, image);
  if (force && image.names.length > 0) return untag(transaction, image, image.names);
  throw new WeftError(
    "IMAGE_IN_USE",
    `image ${reference} is in use by container ${users.slice(0, 3).join(", ")}. Remove the container first`,
  );
}

/** Removes unused untagged images, or every unused image if `all` is set. */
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

function untag(transaction: Transaction, image: ImageRecord, removed: readonly string[]): ImageRemoval {
  const names = image.names.filter((name) => !removed.includes(name));
  imageTable.put(transaction, image.id, { ...image, names });
  return { Untagged: removed.map(shortName), Deleted: [] };
}

function deleteImage(transaction: Transaction, { id, names }: ImageRecord): ImageRemoval {
  imageTable.delete(transaction, id);
  return { Untagged: names.map(shortName), Deleted: [id] };
}
