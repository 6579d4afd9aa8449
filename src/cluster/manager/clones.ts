// A copy of a node's disk has the node's identity. So each daemon sends a random id with its requests, and the managers record whose
// heartbeats they take. This guards against accidents. A thief can leave the id out; node-keys.ts deals with thieves.

import { z } from "zod";
import { type Id, WeftError } from "../../core/index.ts";
import { recordOf, type StoreReader, type Transaction } from "../../store/index.ts";
import { ClusterTable } from "../cluster-table.ts";
import type { Peer } from "../identity/index.ts";
import { loopback, sourceOfKey } from "./node-keys.ts";
import { goodbyeTable } from "./node-status.ts";
import { nodeOf } from "./nodes.ts";

/** A daemon that speaks for a node. */
const Speaker = recordOf({
  /** New for each start of the daemon. Empty if the daemon has sent none. */
  id: z.string(),
  /** The address from which it speaks. */
  source: z.string(),
});
export type Speaker = z.infer<typeof Speaker>;

/** `replaced` is the id of the daemon that has spoken before this one. `copy` is the id of a daemon that has turned out to be a clone's. */
const SpeakerRecord = recordOf({
  ...Speaker.unwrap().shape,
  replaced: z.string().optional(),
  copy: z.string().optional(),
});

/** The daemon that has sent each node's last heartbeat. */
export const speakerTable = new ClusterTable({
  name: "speakers",
  schema: SpeakerRecord,
  audience: "managers",
  endsWithNode: true,
});

/** Whether a heartbeat of this daemon changes the records. */
export function isNewSpeaker(reader: StoreReader, node: Id, speaker: Speaker): boolean {
  const known = speakerTable.get(reader, node);
  return speaker.id !== "" && (speaker.id !== known?.id || speaker.source !== known.source);
}

/**
 * Records the daemon of a heartbeat. Behind one NAT, a clone looks like a daemon that has restarted. But after a restart, the former
 * daemon answers nothing. A heartbeat alone proves no life, because the kernel goes on sending what a cut has held back. Throws NODE_REMOVED,
 * and DAEMON_REPLACED until the former daemon has answered that error by `stillRuns`.
 */
export function recordSpeaker(
  transaction: Transaction,
  node: Id,
  speaker: Speaker,
  stillRuns: boolean,
): void {
  const known = speakerTable.get(transaction, node);
  if (speaker.id === known?.replaced && !stillRuns)
    throw new WeftError("DAEMON_REPLACED", "a newer daemon speaks for this node");
  const history =
    speaker.id === known?.id
      ? known
      : speaker.id === known?.replaced
        ? { copy: known.id }
        : { replaced: known?.id };
  speakerTable.put(transaction, nodeOf(transaction, node).id, { ...history, ...speaker });
}

/**
 * Throws NODE_CLONED if another daemon speaks for the node, at another address or since before this one. Call it only for a node that is heard. The machine that
 * has got the node's key always counts, because a clone may have taken its place while it was off.
 */
export function refuseClone(reader: StoreReader, peer: Peer, { id, source }: Speaker): void {
  const known = speakerTable.get(reader, peer.id);
  if (id === "" || known === undefined || known.id === id || goodbyeTable.has(reader, peer.id)) return;
  const { hostname, address } = nodeOf(reader, peer.id);
  const original = loopback.includes(known.source) ? address : known.source;
  const isElsewhere = ![original, sourceOfKey(reader, peer), ...loopback].includes(source);
  if (isElsewhere || id === known.copy) throw cloned(hostname, original);
}

/** Returns the error for a host that has the identity of the node that runs at `address`. */
export function cloned(hostname: string, address: string): WeftError {
  return new WeftError(
    "NODE_CLONED",
    `this host is a copy of node ${hostname}, which runs at ${address}: to make it a new node, run weft cluster leave --force here, and join again`,
  );
}
