import { deleteInPieces, FolderStore, type Store } from "../../store/index.ts";
import type { MemberRecord } from "./member-record.ts";

/** Whether a host has the cluster's records in the second of its two folders. */
export function usesSecondFolder(member: MemberRecord | undefined): boolean {
  return member?.management?.store === "own" && member.management.isInSecondFolder === true;
}

/**
 * Returns the two folders of a host's store in which a sole manager may have the cluster's records. A restore fills the spare one in
 * pieces, and then changes the member record. So a kill leaves either the old records or the new ones in use.
 */
export function ownStores(
  store: Store,
  member: MemberRecord | undefined,
): Readonly<Record<"used" | "spare", Store>> {
  const [first, second] = [new FolderStore(store, "manager/"), new FolderStore(store, "manager-2/")];
  return usesSecondFolder(member) ? { used: second, spare: first } : { used: first, spare: second };
}

/** Deletes the records in both folders. Throws the store's errors. */
export async function eraseOwnStores(store: Store): Promise<void> {
  for (const folder of Object.values(ownStores(store, undefined))) await deleteInPieces(folder);
}
