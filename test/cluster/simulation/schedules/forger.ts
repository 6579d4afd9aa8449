import { gossipKeyOf } from "../../../../src/cluster/endpoints/gossip-controller.ts";
import { Cipher } from "../../../../src/cluster/gossip/cipher.ts";
import { Gossip } from "../../../../src/cluster/gossip/index.ts";
import { encode, type Request } from "../../../../src/cluster/gossip/messages.ts";
import { entryOf, signState, updateSince } from "../../../../src/cluster/gossip/signed-state.ts";
import { signerOf } from "../../../../src/cluster/gossip/signing-key.ts";
import type { Id } from "../../../../src/core/index.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import type { Fixture } from "./fixture.ts";

/** A forged gossip entry. `node` is the claimed owner, and a null value deletes the entry. */
export interface ForgedEntry {
  readonly node: Id;
  readonly network: Id;
  readonly key: string;
  readonly value: string | null;
}

/** Forged states have versions from here up, which no honest node reaches. */
export const forgedVersion = 2 ** 50;

/** Returns the gossip states that a running host has accepted. */
export function replicaOf({ node: { gossip } }: MemoryHost): Gossip["replica"] | undefined {
  return gossip instanceof Gossip ? gossip.replica : undefined;
}

/** Broadcasts a false suspicion. The attacker's daemon must be running. */
export function forgeDeath(fixture: Fixture, node: Id): void {
  send(fixture, {
    type: "suspect",
    node,
    incarnation: replicaOf(fixture.attacker)?.incarnationOf(node) ?? 0,
  });
}

/** Broadcasts a state with only this entry, signed by the attacker, whose daemon must be running. */
export function forgeEntry(fixture: Fixture, { node, network, key, value }: ForgedEntry): void {
  const sign = signerOf(fixture.attacker.node.records.joined.signingKey);
  const version = forgedVersion + Math.floor(fixture.cluster.time.monotonic());
  const entries = new Map(value === null ? [] : [[key, entryOf(key, value)]]);
  const state = signState(sign, { node, scope: network, version }, entries);
  send(fixture, { type: "push", update: updateSince(state, undefined) });
}

function send({ cluster, attacker, hosts }: Fixture, request: Request): void {
  const { fabric } = attacker.node.records;
  if (fabric === undefined) return;
  const packet = new Cipher(fabric.keyring.keys.map(gossipKeyOf)).seal(encode(["", request]));
  const port = fabric.gossipPort;
  // Skip the attacker's own daemon, which would supersede states forged in its name.
  for (const { address } of hosts.filter((host) => host !== attacker))
    cluster.network.sendPacket({ address: attacker.address, port }, { address, port }, packet);
}
