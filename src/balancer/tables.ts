import type { Family } from "../core/index.ts";
import { boundTableName, exposedTableName, type NftTableObject, serviceTableName } from "../kernel/index.ts";
import { nftables } from "../kernel/netlink/index.ts";
import { slotCountFor, slotCounts } from "./slots.ts";

const {
  accept,
  concat,
  dnat,
  expressionClause,
  fib,
  goTo,
  jhash,
  map,
  match,
  meta,
  numgen,
  payload,
  priorities,
  reject,
  rules,
  verdictMap,
} = nftables;

/**
 * A table that spreads connections over tasks. The map `services` leads a connection to the chain for its service's number of
 * slots. The chain chooses a slot, and the map `slots` has the slot's task. Only the first packet of a connection meets the rules.
 */
export type BalancerTable = NftTableObject["definition"] & {
  readonly sets: Readonly<Record<"services" | "slots", nftables.SetType>>;
};

type TableFamily = "ip" | "ip6";

/** Returns the name of the chain that chooses among `filled` slots in turn. */
export function chainFor(filled: number): string {
  return filled === 0 ? "no-task" : `one-of-${slotCountFor(filled)}`;
}

/** The chain of the mesh that chooses a slot by the client's address, and its number of slots. */
export const byClient = { chain: "by-client", slots: 420 } as const;

/**
 * Services with the same number of slots share a counter. A client that calls two services of two tasks alternately would always
 * get the same task of each. So one in this many connections takes a random slot and is not counted.
 */
const shiftEvery = 17;
/** How often a connection tries a random slot of a large size. Up to half of them are empty, so at most one in 32 goes on without a task. */
const randomTries = 4;
/** All hosts have the same seed, so a client gets the same task through every host. */
const clientSeed = 0x77656674;
/** The codes for "port unreachable": RFC 792, RFC 4443 §3.1. */
const portUnreachable = { ip: 3, ip6: 4 } as const;
const addressType = { ip: "ipv4_addr", ip6: "ipv6_addr" } as const;
const slotType = { integer: 32, order: "host" } as const;
const slotField = { numgen: "inc", modulus: 1 } as const;

/** The tables that translate VIPs in a client's namespace. They translate all protocols and ports, also in forwarded packets. */
export const vipTables: Readonly<Record<Family, BalancerTable>> = {
  4: vipTable("ip", { isHosts: false }),
  6: vipTable("ip6", { isHosts: false }),
};

/** Like {@link vipTables}, for the host's own programs. They leave forwarded packets alone, so nobody else gets into a network. */
export const exposedTables: Readonly<Record<Family, BalancerTable>> = {
  4: vipTable("ip", { isHosts: true }),
  6: vipTable("ip6", { isHosts: true }),
};

/** The tables that lead a host's ports of the routing mesh to tasks. The client's address stays. */
export const meshTables: Readonly<Record<Family, BalancerTable>> = {
  4: meshTable("ip", { isBound: false }),
  6: meshTable("ip6", { isBound: false }),
};

/** Like {@link meshTables}, for ports that are open at one address. Their keys begin with this address. */
export const boundTables: Readonly<Record<Family, BalancerTable>> = {
  4: meshTable("ip", { isBound: true }),
  6: meshTable("ip6", { isBound: true }),
};

function vipTable(family: TableFamily, { isHosts }: { readonly isHosts: boolean }): BalancerTable {
  const [address, field] = [addressType[family], `${family} daddr` as const];
  const vip = payload(field);
  const entry = rules(family, [[verdictMap(vip, "services")]]);
  return {
    family,
    table: isHosts ? exposedTableName : serviceTableName,
    sets: {
      services: { key: [address], data: "verdict" },
      slots: {
        key: [address, slotType],
        data: [address],
        typeof: { key: [field, slotField], data: [field] },
      },
    },
    chains: {
      ...(!isHosts && { prerouting: { hook: natHook("prerouting"), rules: entry } }),
      output: { hook: natHook("output"), rules: entry },
      ...slotChains(family, (slot) => dnat(family, map(concat(vip, slot), "slots"), { data: "address" })),
    },
  };
}

function meshTable(family: TableFamily, { isBound }: { readonly isBound: boolean }): BalancerTable {
  const fields = isBound ? ([`${family} daddr`] as const) : [];
  const key = [...(isBound ? [addressType[family]] : []), "inet_proto", "inet_service"] as const;
  const port = [...fields.map((field) => payload(field)), meta("l4proto"), payload("th dport")];
  const translate = (slot: nftables.Term) => dnat(family, map(concat(...port, slot), "slots"));
  // A task could not answer to these IPv6 addresses. Such connections reach the proxy.
  const proxied = [match(payload("ip6 daddr"), "==", "::1"), match(payload("ip6 saddr"), "==", "fe80::/10")];
  const entry = [
    ...(family === "ip6" ? proxied.map((condition) => [condition, accept]) : []),
    [match(fib("daddr", "type"), "==", "local"), verdictMap(concat(...port), "services")],
  ];
  // A neighbour can send a packet for 127.0.0.1 to the host's MAC address. The host's own packets are translated in `output`.
  const fromWire =
    isBound && family === "ip" ? [[match(payload("ip daddr"), "==", "127.0.0.0/8"), accept]] : [];
  const client = jhash(payload(`${family} saddr`), byClient.slots, { seed: clientSeed });
  return {
    family,
    table: isBound ? boundTableName : serviceTableName,
    sets: {
      services: { key, data: "verdict" },
      slots: {
        key: [...key, slotType],
        data: [addressType[family], "inet_service"],
        typeof: {
          key: [...fields, { meta: "l4proto" }, "th dport", slotField],
          data: [`${family} daddr`, "th dport"],
        },
      },
    },
    chains: {
      prerouting: { hook: natHook("prerouting"), rules: rules(family, [...fromWire, ...entry]) },
      output: { hook: natHook("output"), rules: rules(family, entry) },
      [byClient.chain]: { rules: rules(family, [[translate(client)], [goTo(chainFor(1))]]) },
      ...slotChains(family, translate),
    },
  };
}

function natHook(hook: "prerouting" | "output"): nftables.ChainHook {
  return { type: "nat", hook, priority: priorities.dstnat, policy: "accept" };
}

/**
 * Returns a chain for each number of slots. A connection that finds only empty slots goes on to the chain of the next smaller size.
 * Small sizes have empty slots only for a moment: when a service shrinks, its last slots go before it gets another chain.
 */
function slotChains(
  family: TableFamily,
  translate: (slot: nftables.Term) => nftables.Clause,
): Readonly<Record<string, nftables.ChainDefinition>> {
  const clausesFor = (count: number): nftables.Clause[][] => {
    if (count === 0)
      return [
        [match(meta("l4proto"), "==", "tcp"), reject("tcp-reset")],
        [expressionClause({ kind: "reject", with: "icmp", code: portUnreachable[family] })],
      ];
    if (count === 1) return [[translate(numgen("inc", 1))], [goTo(chainFor(0))]];
    const smaller = slotCounts.findLast((other) => other < count) ?? 0;
    return [
      [match(numgen("inc", shiftEvery), "!=", shiftEvery - 1), translate(numgen("inc", count))],
      ...Array.from({ length: count === smaller + 1 ? 1 : randomTries }, () => [
        translate(numgen("random", count)),
      ]),
      [goTo(chainFor(smaller))],
    ];
  };
  return Object.fromEntries(
    [0, ...slotCounts].map((count) => [chainFor(count), { rules: rules(family, clausesFor(count)) }]),
  );
}
