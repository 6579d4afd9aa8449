import { isSent, isTracerChain, sameAddresses, type Traversal, vxlanPort } from "./journey.ts";
import { isDropped, type PacketHeaders } from "./trace-lines.ts";
import type { HookVisit } from "./tracer.ts";

/** Stable display names for values that change from run to run. */
export interface StableNames {
  /** Display names, keyed by interface name. */
  readonly links: ReadonlyMap<string, string>;
  /** Fixed (non-ephemeral) ports. */
  readonly ports: ReadonlySet<number>;
}

interface Hop {
  readonly place: string;
  readonly link: string;
  readonly hook: string;
  readonly chain: string;
  /** The rule or action applied at this hop, as Markdown. */
  readonly action: string;
  /** The packet headers, if the packet first appears or is rewritten at this hop. */
  readonly packet?: PacketHeaders;
}

/** Renders a packet's path as a Markdown table. `brief` omits chains in which no rule matched. */
export function hopTable(
  journey: readonly Traversal[],
  names: StableNames,
  { brief = false }: { readonly brief?: boolean } = {},
): string {
  const lines = journey.flatMap((traversal) => {
    const all = hopsOf(traversal);
    const hops = brief ? all.filter(({ action }) => !action.startsWith("no rule")) : all;
    return hops.map((hop, index) => lineOf(hop, names, index === 0));
  });
  return [
    "| Location | Interface | Hook | Chain | Rule or action | Source → destination |",
    "| --- | --- | --- | --- | --- | --- |",
    ...lines,
  ].join("\n");
}

function lineOf({ place, link, hook, chain, action, packet }: Hop, names: StableNames, first: boolean) {
  const cells = [
    first ? `**${place}**` : "",
    link.replace(/\S+/g, (word) => names.links.get(word) ?? word),
    hook,
    chain,
    action,
    packet === undefined ? "" : formatPacket(packet, names.ports),
  ];
  return `| ${cells.join(" | ")} |`;
}

function formatPacket(packet: PacketHeaders, ports: ReadonlySet<number>): string {
  const end = (address: string, port: number) => {
    const known = ports.has(port) ? String(port) : "any";
    return address.includes(":") ? `[${address}]:${known}` : `${address}:${known}`;
  };
  return `${end(packet.source, packet.sourcePort)} → ${end(packet.destination, packet.destinationPort)}`;
}

function hopsOf(traversal: Traversal): readonly Hop[] {
  const { place, visits } = traversal;
  const hops: Hop[] = [];
  visits.forEach((visit, index) => {
    const hop = hopOf(place, visit, index === 0 && isSent(traversal));
    const after = visits[index + 1];
    const rewritten = after === undefined || sameAddresses(visit.packet, after.packet) ? undefined : after;
    if (hop !== undefined) {
      const own = hops.length === 0 || rewrotePort(visit) ? visit.packet : undefined;
      const packet = (isNat(visit) ? rewritten?.packet : undefined) ?? own;
      hops.push(packet === undefined ? hop : { ...hop, packet });
    }
    if (rewritten !== undefined && !isNat(visit) && !rewrotePort(rewritten))
      hops.push(reverseNatHop(place, rewritten));
  });
  return hops;
}

/** NAT chains see only the first packet of a connection. Conntrack translates the rest. */
function reverseNatHop(place: string, visit: HookVisit): Hop {
  const action = "conntrack reverses NAT for the reply";
  return { place, link: linkOf(visit), hook: visit.hook, chain: "", action, packet: visit.packet };
}

function isNat(visit: HookVisit): boolean {
  return visit.type === "nat";
}

/** Whether a rule rewrote the packet's port. If so, the trace shows the packet after the rewrite. */
function rewrotePort({ matched }: HookVisit): boolean {
  return matched.some(({ rule }) => / th [ds]port set /.test(rule));
}

/**
 * Converts a chain visit to a table row. The tracer's own chains get a row only when they show the packet
 * being sent, delivered or bridged.
 */
function hopOf(place: string, visit: HookVisit, sent: boolean): Hop | undefined {
  const { iif, oif } = visit.packet;
  const { family, hook } = visit;
  if (!isTracerChain(visit)) return { place, link: linkOf(visit), hook, ...decision(visit) };
  const who = visit.packet.destinationPort === vxlanPort ? "tunnel" : "process";
  if (sent) return { place, link: oif, hook, chain: "", action: `sent by ${who}` };
  if (family === "bridge")
    return {
      place,
      link: `${iif} → ${oif}`,
      hook: "bridge forward",
      chain: "",
      action: "forwarded by bridge",
    };
  if (hook !== "input") return undefined;
  return { place, link: iif, hook, chain: "", action: `received by ${who}`, packet: visit.packet };
}

function linkOf({ hook, packet: { iif, oif } }: HookVisit): string {
  if (hook === "prerouting" || hook === "input") return iif;
  return hook === "forward" ? `${iif} → ${oif}` : oif;
}

/** Describes the rules that the packet matched, omitting jumps and gotos. */
function decision(visit: HookVisit): Pick<Hop, "chain" | "action"> {
  const { family, table, chain, matched, policy } = visit;
  const relevant = matched.filter(({ verdict }) => !/^(jump|goto) /.test(verdict));
  const chains = [...new Set([chain, ...relevant.map((one) => one.chain)])].join(" → ");
  const own = table === "weft" && family !== "bridge" ? chains : `${chains} (table ${family} ${table})`;
  const rules = relevant.map(({ rule }) => `\`${withoutCounts(rule).replaceAll("|", "\\|")}\``);
  if (policy !== undefined)
    rules.push(`${rules.length > 0 ? "no other" : "no"} rule matched, policy ${policy}`);
  return { chain: own, action: `${rules.join("<br>")}${isDropped(visit) ? ": **dropped**" : ""}` };
}

/** Strips counter values, which reflect earlier traffic. */
function withoutCounts(rule: string): string {
  return rule.replace(/ packets \d+ bytes \d+/, "");
}
