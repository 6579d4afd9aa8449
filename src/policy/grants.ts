// The kernel looks a port up once. So the rules of a container become grants, of which no two have the same port.

import { createHash } from "node:crypto";
import type { PrefixRange } from "../core/index.ts";
import { hasPort, type Port } from "./decide.ts";
import type { LabelDigests } from "./labels.ts";
import { merged, type PortRange, portProtocols } from "./ranges.ts";
import { type Closure, once, type PeerMatch, patternsOf } from "./rules.ts";

/** Some peers that have one number in the kernel. */
export interface PeerGroup {
  /** Groups with the same key share the number. */
  readonly key: string;
  /** 32 bits that follow from the key. */
  readonly hash: number;
  readonly peers: readonly PeerMatch[];
  readonly selectors: readonly LabelDigests[];
  readonly ranges: readonly PrefixRange[];
  readonly patterns: readonly string[];
}

/** Some ports, and all peers for which some rule opens them. */
export interface Grant {
  readonly ports: PortRange;
  readonly group: PeerGroup;
}

/** What the containers with one {@link Closure} allow. */
export interface Grants {
  /** The peers of the rules without ports. The number of this group is also that of the closure. */
  readonly onAllPorts: PeerGroup;
  /** The kernel looks at single ports first, so their groups include the peers of the ranges around them. */
  readonly onSomePorts: readonly Grant[];
}

/** Returns a group of peers. By default its key follows from the peers. */
function groupOf(
  peers: readonly PeerMatch[],
  key = [...new Set(peers.map((peer) => peer.key))].sort().join(),
): PeerGroup {
  return {
    key,
    hash: createHash("sha256").update(key).digest().readUInt32BE(),
    peers,
    selectors: [...new Set(peers.flatMap((peer) => (peer.kind === "containers" ? peer.selector : [])))],
    ranges: merged(peers.flatMap((peer) => (peer.kind === "addresses" ? peer.ranges : []))),
    patterns: patternsOf(peers),
  };
}

/** Returns all peers that reach one port. */
export function groupOn({ rules }: Closure, port: Port): PeerGroup {
  return groupOf(rules.filter((rule) => hasPort(rule, port)).flatMap(({ peers }) => peers));
}

/** Some ports that one rule opens. */
type Opening = PortRange & { readonly peers: readonly PeerMatch[] };

/** Returns what a closure allows. */
export const grantsOf = once(({ key, rules }: Closure): Grants => {
  const peers = rules.filter(({ ports }) => ports === undefined).flatMap((rule) => rule.peers);
  const openings = rules.flatMap((rule) =>
    (rule.ports ?? []).map((ports): Opening => ({ ...ports, peers: rule.peers })),
  );
  const groups = new Map<string, PeerGroup>();
  const onSomePorts = portProtocols
    .flatMap((protocol) => disjoint(openings.filter((one) => one.protocol === protocol)))
    .map(({ peers: own, ...ports }) => {
      const keys = own.map((peer) => peer.key).join();
      const group = groups.get(keys) ?? groupOf(own);
      groups.set(keys, group);
      return { ports, group };
    });
  // The number stays when the rules change, so a change does not touch each container. But an address that was learnt for a name
  // lasts as long as its number does, so other names need another number.
  return { onAllPorts: groupOf(peers, `${key} ${patternsOf(peers)}`), onSomePorts };
});

/** Cuts the ranges of one protocol at each other's ends, and joins the openings of each single port. */
function disjoint(openings: readonly Opening[]): readonly Opening[] {
  const ranges = openings.filter(({ from, to }) => from < to).sort((a, b) => b.from - a.from);
  const edges = [...new Set(ranges.flatMap(({ from, to }) => [from, to + 1]))].sort((a, b) => a - b);
  const pieces: Opening[] = [];
  let around: readonly Opening[] = [];
  for (const [at, from] of edges.entries()) {
    around = around.filter(({ to }) => to >= from);
    while (ranges.at(-1)?.from === from) around = [...around, ...ranges.splice(-1)];
    const [first] = around;
    if (first !== undefined)
      pieces.push({
        ...first,
        from,
        to: (edges[at + 1] ?? 0) - 1,
        peers: around.flatMap(({ peers }) => peers),
      });
  }
  const singles = new Map(pieces.filter(({ from, to }) => from === to).map((piece) => [piece.from, piece]));
  for (const opening of openings.filter(({ from, to }) => from === to)) {
    const others =
      singles.get(opening.from) ?? pieces.find(({ from, to }) => from <= opening.from && opening.from <= to);
    singles.set(opening.from, { ...opening, peers: [...(others?.peers ?? []), ...opening.peers] });
  }
  return [...singles.values(), ...pieces.filter(({ from, to }) => from < to)];
}
