import { deleteInPieces, FolderStore, type Store } from "../../store/index.ts";
import type { MemberRecord } from "./member-record.ts";

/** Whether the second of the two local manager stores is the active one. */
export function usesSecondFolder(member: MemberRecord | undefined): boolean {
  return member?.management?.store === "own" && member.management.isInSecondFolder === true;
}

/**
 * Returns a sole manager's active and spare stores. A restore fills the spare in batches and then flips the
 * member record, so a crash leaves either the old or the new records active.
 */
export function ownStores(
  store: Store,
  member: MemberRecord | undefined,
): Readonly<Record<"used" | "spare", Store>> {
  const [first, second] = [new FolderStore(store, "manager/"), new FolderStore(store, "manager-2/")];
  return usesSecondFolder(member) ? { used: second, spare: first } : { used: first, spare: second };
}

/** Erases both manager stores. Propagates store errors. */
export async function eraseOwnStores(store: Store): Promise<void> {
  for (const folder of Object.values(ownStores(store, undefined))) await deleteInPieces(folder);
}
