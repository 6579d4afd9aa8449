// Restoring an old backup can bind a volume to a node that it has since left. That node therefore keeps its own
// note of the move: a file next to the volume's data, which every engine deletes along with the volume.

import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import type { NodeRpc } from "../../cluster/index.ts";
import { type Id, WeftError } from "../../core/index.ts";
import type { StoredVolume } from "./executor.ts";

const markerOf = (directory: string) => `${directory}.moved`;

/** Updates this node's copy after a move. A copy left by an earlier move points to the new node too. */
export function recordMove(rpc: NodeRpc, directory: string, from: Id, to: Id): void {
  const marker = markerOf(directory);
  if (rpc.own === to) rmSync(marker, { force: true });
  else if (rpc.own === from || existsSync(marker)) writeFileSync(marker, rpc.hostnameOf(to), { flush: true });
}

/** Throws VOLUME_CONFLICT if the volume has moved away from this node, whose name is `hostname`. */
export function assertCurrent({ Name, Driver, Mountpoint }: StoredVolume, hostname: string): void {
  const marker = markerOf(Mountpoint);
  if (Driver !== "local" || !existsSync(marker)) return;
  const target = readFileSync(marker, "utf8");
  throw new WeftError(
    "VOLUME_CONFLICT",
    `volume ${Name} moved to ${target}, so the copy on ${hostname} is stale. If you restored a backup, make sure that ${target} is in the cluster and run weft volume release --to ${target} ${Name}. To use the stale copy, delete ${marker} on ${hostname}`,
  );
}
