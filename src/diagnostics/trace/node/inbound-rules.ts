// nftables rules for tracing an outside client. Its source port isn't known in advance, so the rules match its
// address instead. None of them accepts, drops or changes a packet.

import { type Family, familyOf, protocolNumbers } from "../../../core/index.ts";
import { nftables } from "../../../linux/kernel/netlink/index.ts";
import type { InboundFilter } from "../protocol/inbound-rpcs.ts";
import type { Mark } from "./marks.ts";

const { concat, fib, insert, limit, match, meta, payload, set } = nftables;

/** How many connections a node records per address family. */
export const maxAttempts = 8;
/** How often each rule may mark a packet during one trace. A packet counts once in every chain it passes. */
export const markBudget = 200;

const families = {
  4: { source: payload("ip saddr"), destination: payload("ip daddr"), type: "ipv4_addr" },
  6: { source: payload("ip6 saddr"), destination: payload("ip6 daddr"), type: "ipv6_addr" },
} as const;
const flags = payload("tcp flags");
const isSyn = [match(flags, "has", "syn"), match(flags, "lacks", "ack")];

/** Returns the rules that mark the client's first packets and the replies to them. */
export function inboundMarks(filter: InboundFilter): readonly Mark[] {
  const { protocol, ports } = filter;
  return familiesOf(filter).flatMap((family) =>
    (["forward", "return"] as const).map((direction) => {
      const isForward = direction === "forward";
      const handshake = isForward ? isSyn : [match(flags, "has", ["syn", "rst"])];
      const clauses = [
        match(meta("l4proto"), "==", protocolNumbers[protocol]),
        ...(protocol === "tcp" ? handshake : []),
        ...(ports ? [match(payload(isForward ? "th dport" : "th sport"), "in", ports)] : []),
        isClient(filter, family, isForward ? "source" : "destination"),
        limit(1, 3600, markBudget),
      ];
      return { direction, layer: "inner", clauses };
    }),
  );
}

/**
 * Returns a table that records the first connections to `port` on this host, ahead of any firewall, in the sets
 * `attempts4` and `attempts6`. Those whose client acknowledges the reply are added to `acked4` and `acked6`.
 */
export function attemptsTable(table: string, filter: InboundFilter, port: number): nftables.TableDefinition {
  const isToPort = [
    match(meta("l4proto"), "==", protocolNumbers[filter.protocol]),
    match(payload("th dport"), "==", port),
  ];
  const sets: Record<string, nftables.SetType> = {};
  const rules: nftables.Clause[][] = [];
  for (const family of familiesOf(filter)) {
    const { source, destination, type } = families[family];
    const [attempts, acked] = [`attempts${family}`, `acked${family}`];
    for (const name of [attempts, acked])
      sets[name] = { key: [type, "inet_service", type], dynamic: true, size: maxAttempts };

    const key = concat(source, payload("th sport"), destination);
    const isNew = [...isToPort, ...(filter.protocol === "tcp" ? isSyn : [])];
    const record = [match(fib("daddr", "type"), "==", "local"), insert("add", attempts, key)];
    rules.push([...isNew, isClient(filter, family, "source"), ...record]);
    // A client in a subnet that overlaps a container network gives itself away by the link it arrives on.
    const isFromElsewhere = [
      match(meta("iifname"), "!=", "lo"),
      match(fib(["saddr", "iif"], "present"), "==", "missing"),
    ];
    if (filter.client === undefined) rules.push([...isNew, ...isFromElsewhere, ...record]);
    const isAck = [match(flags, "has", "ack"), match(flags, "lacks", ["syn", "rst"])];
    if (filter.protocol === "tcp")
      rules.push([...isToPort, ...isAck, match(key, "in", set(attempts)), insert("add", acked, key)]);
  }
  const chain = nftables.filterChain("inet", "prerouting", -(2 ** 31) + 1, rules);
  return { family: "inet", table, sets, chains: { prerouting: chain } };
}

function familiesOf({ client }: InboundFilter): readonly Family[] {
  return client === undefined ? [4, 6] : [familyOf(client)];
}

function isClient({ client, internal }: InboundFilter, family: Family, end: "source" | "destination") {
  const address = families[family][end];
  if (client !== undefined) return match(address, "==", client);
  return match(
    address,
    "!=",
    internal.filter((prefix) => familyOf(prefix) === family),
  );
}
