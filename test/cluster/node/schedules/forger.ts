import { hkdfSync } from "node:crypto";
import type { Id } from "../../../../src/core/index.ts";
import { Keyring } from "../../../../src/gossip/index.ts";
import type { TableEvent } from "../../../../src/gossip/networkdb/messages.ts";
import { encodeMessage } from "../../../../src/gossip/networkdb/wire/codec.ts";
import { encodeFailureReport, messageType } from "../../../../src/gossip/wire/index.ts";
import type { Scene } from "./scene.ts";

/** A forged gossip entry. `node` is the claimed author. */
export type ForgedEntry = Pick<TableEvent, "change" | "node" | "network" | "key"> & {
  readonly value: string;
};

/** Broadcasts a forged report that a node is dead. The attacker's daemon must be running. */
export function forgeDeath(scene: Scene, node: Id): void {
  const from = scene.idOf(scene.dice.pick(scene.hosts)); // a self-reported death means a graceful leave
  send(scene, encodeFailureReport("dead", { incarnation: laterThanAll(scene), node, from }));
}

/** Broadcasts a forged entry. The attacker's daemon must be running. */
export function forgeEntry(scene: Scene, { value, ...entry }: ForgedEntry): void {
  const event = { ...entry, table: "endpoints", time: laterThanAll(scene), value: Buffer.from(value) };
  const message = encodeMessage({ kind: "table", residualSeconds: 0, ...event });
  send(scene, Buffer.concat([Buffer.of(messageType.user), message]));
}

/** Returns a version higher than any real one: milliseconds grow faster than the nodes' counters. */
function laterThanAll({ cluster }: Scene): number {
  return Math.floor(cluster.time.monotonic());
}

function send({ cluster, liar, hosts }: Scene, message: Buffer): void {
  const { fabric } = liar.node.records;
  if (fabric === undefined) return;
  const secret = Buffer.from(fabric.keyring.keys[0], "base64");
  const keyring = new Keyring([new Uint8Array(hkdfSync("sha256", secret, "", "weft gossip", 32))]);
  const packet = keyring.seal(message);
  const port = fabric.gossipPort;
  // Skip the attacker's own daemon, which would refute messages forged in its name.
  for (const { address } of hosts.filter((host) => host !== liar))
    cluster.network.sendPacket({ address: liar.address, port }, { address, port }, packet);
}
