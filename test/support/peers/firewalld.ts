import type { AllowedPorts } from "./ufw.ts";

/** Settings for the simulated firewalld. `uplinks` are the interfaces in the `public` zone. */
export interface Zones extends AllowedPorts {
  readonly uplinks: readonly string[];
  /** The firewalld major version whose forward chains to mimic. Defaults to 1. */
  readonly version?: 1 | 2;
}

const rejected = "reject with icmpx admin-prohibited";
/** A zone's subchains, in evaluation order. */
const stages = ["pre", "log", "deny", "allow", "post"] as const;

/**
 * Returns `nft -f` input that mimics firewalld's nftables backend. The base chains run at the standard
 * priorities plus 10. They accept established and DNATed traffic, dispatch other packets to the ingress
 * interface's zone, and reject the rest.
 */
export function firewalldRules({ uplinks, tcpPorts = [22], version = 1 }: Zones): string {
  return `table inet firewalld {
${[...prerouting(uplinks), ...input(uplinks), ...forward(uplinks, version), ...output(), ...zone(uplinks, tcpPorts, version)].join("\n")}
}
`;
}

function chain(name: string, rules: readonly string[]): string {
  return [`  chain ${name} {`, ...rules.map((rule) => `    ${rule}`), "  }"].join("\n");
}

function base(name: string, type: string, hook: string, priority: string, rules: readonly string[]): string {
  return chain(name, [`type ${type} hook ${hook} priority ${priority}; policy accept;`, ...rules]);
}

/** Dispatches packets to their interface's zone chain, falling back to the default zone. */
function dispatch(name: string, match: "iifname" | "oifname", uplinks: readonly string[], to: string) {
  return chain(name, [...uplinks.map((link) => `${match} "${link}" goto ${to}`), `goto ${to}`]);
}

function prerouting(uplinks: readonly string[]): readonly string[] {
  return [
    base("mangle_PREROUTING", "filter", "prerouting", "mangle + 10", ["jump mangle_PREROUTING_ZONES"]),
    base("nat_PREROUTING", "nat", "prerouting", "dstnat + 10", ["jump nat_PREROUTING_ZONES"]),
    base("nat_POSTROUTING", "nat", "postrouting", "srcnat + 10", ["jump nat_POSTROUTING_ZONES"]),
    base("filter_PREROUTING", "filter", "prerouting", "filter + 10", [
      "icmpv6 type { nd-router-advert, nd-neighbor-solicit } accept",
      "meta nfproto ipv6 fib saddr . mark . iif oif missing drop",
    ]),
    dispatch("mangle_PREROUTING_ZONES", "iifname", uplinks, "mangle_PRE_public"),
    dispatch("nat_PREROUTING_ZONES", "iifname", uplinks, "nat_PRE_public"),
    dispatch("nat_POSTROUTING_ZONES", "oifname", uplinks, "nat_POST_public"),
  ];
}

function input(uplinks: readonly string[]): readonly string[] {
  return [
    base("filter_INPUT", "filter", "input", "filter + 10", [
      "ct state { established, related } accept",
      "ct status dnat accept",
      'iifname "lo" accept',
      "ct state invalid drop",
      "jump filter_INPUT_ZONES",
      rejected,
    ]),
    dispatch("filter_INPUT_ZONES", "iifname", uplinks, "filter_IN_public"),
  ];
}

/** Builds firewalld 2's forward chains, with rules for each pair of input and output interfaces. */
function pairs(uplinks: readonly string[]): readonly string[] {
  const links = (match: string) => [...uplinks.map((link) => `${match} "${link}" `), ""];
  const conditions = links("iifname").flatMap((from) => links("oifname").map((to) => from + to));
  const steps = ["jump filter_FWD_policy_own", "jump filter_FWD_public", rejected];
  return [
    chain("filter_FWD_policy_own", []),
    chain(
      "filter_FORWARD_POLICIES",
      conditions.flatMap((pair) => steps.map((step) => pair + step)),
    ),
  ];
}

function forward(uplinks: readonly string[], version: 1 | 2): readonly string[] {
  return [
    base("filter_FORWARD", "filter", "forward", "filter + 10", [
      "ct state { established, related } accept",
      "ct status dnat accept",
      'iifname "lo" accept',
      "ct state invalid drop",
      version === 1 ? "jump filter_FORWARD_ZONES" : "jump filter_FORWARD_POLICIES",
      rejected,
    ]),
    ...(version === 1
      ? [dispatch("filter_FORWARD_ZONES", "iifname", uplinks, "filter_FWD_public")]
      : pairs(uplinks)),
  ];
}

function output(): readonly string[] {
  return [
    base("filter_OUTPUT", "filter", "output", "filter + 10", [
      "ct state { established, related } accept",
      'oifname "lo" accept',
    ]),
  ];
}

/** The `public` zone: accepts the allowed ports and permits forwarding between its uplinks. */
function zone(uplinks: readonly string[], tcpPorts: readonly number[], version: 1 | 2): readonly string[] {
  const allowed: Readonly<Record<string, readonly string[]>> = {
    filter_IN_public: [
      ...tcpPorts.map((port) => `tcp dport ${port} ct state new,untracked accept`),
      "ip6 daddr fe80::/64 udp dport 546 ct state new,untracked accept",
    ],
    filter_FWD_public: uplinks.map((link) => `oifname "${link}" accept`),
  };
  const ends: Readonly<Record<string, readonly string[]>> = {
    filter_IN_public: ["meta l4proto { icmp, ipv6-icmp } accept", rejected],
    filter_FWD_public: version === 1 ? [rejected] : [],
  };
  return ["mangle_PRE", "nat_PRE", "nat_POST", "filter_IN", "filter_FWD"].flatMap((part) => {
    const name = `${part}_public`;
    return [
      ...stages.map((stage) => chain(`${name}_${stage}`, stage === "allow" ? (allowed[name] ?? []) : [])),
      chain(name, [...stages.map((stage) => `jump ${name}_${stage}`), ...(ends[name] ?? [])]),
    ];
  });
}
