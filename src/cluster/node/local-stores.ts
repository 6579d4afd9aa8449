import { rmSync } from "node:fs";
import { join } from "node:path";
import { listDir } from "../../core/index.ts";
import { DirStore, deleteBatched, type Store } from "../../core/store/index.ts";
import type { MemberRecord } from "../records/member-record.ts";

/** Whether the second of the two local manager stores is the active one. */
export function usesSecondDir(member: MemberRecord | undefined): boolean {
  return member?.management?.store === "own" && member.management.isInSecondDir === true;
}

/**
 * Returns a sole manager's active and spare stores. A restore fills the spare store in batches, then marks it
 * as active in the member record. After a crash, either the old or the new records are active, never a mix.
 */
export function localStores(
  store: Store,
  member: MemberRecord | undefined,
): Readonly<Record<"used" | "spare", Store>> {
  const [first, second] = [new DirStore(store, "manager/"), new DirStore(store, "manager-2/")];
  return usesSecondDir(member) ? { used: second, spare: first } : { used: first, spare: second };
}

/** Erases both manager stores. Propagates store errors. */
export async function eraseLocalStores(store: Store): Promise<void> {
  for (const dir of Object.values(localStores(store, undefined))) await deleteBatched(dir);
}

/** Deletes the copies of the cluster's records that a migration or `weft node upgrade` has left on this host. */
export function eraseUpgradeCopies({ store, root }: { readonly store: Store; readonly root: string }): void {
  store.eraseMigrationCopy?.();
  for (const name of listDir(root)) if (name.startsWith("backup-before-")) rmSync(join(root, name));
}
