import { hkdfSync } from "node:crypto";
import { Keyring } from "../../../../src/cluster/gossip/index.ts";
import type { TableEvent } from "../../../../src/cluster/gossip/networkdb/messages.ts";
import { encodeMessage } from "../../../../src/cluster/gossip/networkdb/wire/codec.ts";
import { encodeFailureReport, messageType } from "../../../../src/cluster/gossip/wire/index.ts";
import type { Id } from "../../../../src/core/index.ts";
import type { Fixture } from "./fixture.ts";

/** A forged gossip entry. `node` is the claimed author. */
export type ForgedEntry = Pick<TableEvent, "change" | "node" | "network" | "key"> & {
  readonly value: string;
};

/** Broadcasts a forged report that a node is dead. The attacker's daemon must be running. */
export function forgeDeath(fixture: Fixture, node: Id): void {
  const from = fixture.idOf(fixture.dice.pick(fixture.hosts)); // a self-reported death means a graceful leave
  send(fixture, encodeFailureReport("dead", { incarnation: winningVersion(fixture), node, from }));
}

/** Broadcasts a forged entry. The attacker's daemon must be running. */
export function forgeEntry(fixture: Fixture, { value, ...entry }: ForgedEntry): void {
  const event = { ...entry, table: "endpoints", time: winningVersion(fixture), value: Buffer.from(value) };
  const message = encodeMessage({ kind: "table", residualSeconds: 0, ...event });
  send(fixture, Buffer.concat([Buffer.of(messageType.user), message]));
}

/** Returns a version higher than any real one. The time in ms grows faster than the nodes' counters. */
function winningVersion({ cluster }: Fixture): number {
  return Math.floor(cluster.time.monotonic());
}

function send({ cluster, attacker, hosts }: Fixture, message: Buffer): void {
  const { fabric } = attacker.node.records;
  if (fabric === undefined) return;
  const secret = Buffer.from(fabric.keyring.keys[0], "base64");
  const keyring = new Keyring([new Uint8Array(hkdfSync("sha256", secret, "", "weft gossip", 32))]);
  const packet = keyring.seal(message);
  const port = fabric.gossipPort;
  // Skip the attacker's own daemon, which would refute messages forged in its name.
  for (const { address } of hosts.filter((host) => host !== attacker))
    cluster.network.sendPacket({ address: attacker.address, port }, { address, port }, packet);
}
