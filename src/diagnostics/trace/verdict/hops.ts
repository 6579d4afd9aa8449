import type { TraceHop } from "../../../api/index.ts";
import { isOwnTable } from "../../../linux/kernel/index.ts";
import { isPolicyHook, type RuleMatch } from "../protocol/evidence.ts";
import { hasArrived, isExit } from "./path.ts";
import {
  containerAt,
  destinationText,
  linkOf,
  type NetnsView,
  nameAt,
  ownerOf,
  type PathStep,
  sourceText,
  type TraceContext,
  wireguardText,
} from "./trace-context.ts";

type HopText = readonly [step: TraceHop["Step"], text: string];

/** Condenses a packet's path into hops for display. `isVerbose` adds the matching firewall rules. */
export function hopsOf(
  ctx: TraceContext,
  steps: readonly PathStep[],
  isVerbose: boolean,
): readonly TraceHop[] {
  let rules: readonly string[] = [];
  return steps.flatMap((step, at) => {
    const before = steps.slice(0, at);
    const hops = [
      ...describeStep(ctx, step, before, steps.slice(at + 1)),
      ...describePolicy(ctx, step, before),
    ].map(([Step, Text], nth) => ({
      ...locationOf(step),
      ...{ Step, Text, Rules: nth === 0 ? [...rules] : [] },
    }));
    rules = [...(hops.length === 0 ? rules : []), ...(isVerbose ? step.rules.map(ruleLine) : [])];
    return hops;
  });
}

export function locationOf({ ns, direction }: PathStep): Pick<TraceHop, "Node" | "Namespace" | "Direction"> {
  return { Node: ns.node.name, Namespace: ns.name, Direction: direction };
}

/** Formats a rule with its location: `ip filter INPUT, handle 12: udp dport 4789 drop`. */
export function ruleLine({ table, chain, handle, text }: RuleMatch): string {
  return `${table} ${chain}${handle === undefined ? "" : `, handle ${handle}`}: ${text}`;
}

export function isOwnRule({ table }: RuleMatch): boolean {
  return isOwnTable(table.slice(table.indexOf(" ") + 1));
}

function describeStep(
  ctx: TraceContext,
  step: PathStep,
  before: readonly PathStep[],
  after: readonly PathStep[],
): readonly HopText[] {
  const { ns, layer, level, hook, edge } = step;
  const previous = before.at(-1);
  const translations =
    previous?.ns === ns && previous.layer === layer ? translationsOf(ctx, previous, step) : [];
  if (edge === "start" || step.isBridged) return translations;
  if (layer === "tunnel") {
    const [to, from] = [step.destination, step.source].map((address) => nameAt(ctx, ns, address));
    if (isExit(step))
      return [...translations, ["tunnel", `sent to ${to}, ${destinationText(step)}${wireguardText(step)}`]];
    return hook === "input" ? [["tunnel", `received from ${from}`]] : translations;
  }
  const visit = before.slice(before.findLastIndex((one) => one.ns !== ns || one.layer !== layer) + 1);
  const isForwarded = visit.some((one) => one.level === "ip" && one.hook === "forward" && !one.isBridged);
  if (hasArrived(step))
    return [...translations, ["arrived", `${sourceText(step)} -> ${destinationText(step)}`]];
  if (level === "ip" && hook === "forward")
    return [["route", `${portText(ns, step.in)} -> ${portText(ns, step.out)}`]];
  // A first packet to a published port goes through lo, to show it to the host's firewall.
  const isRecirculated =
    step.out === "lo" && visit.some((one) => one.hook === "prerouting" && one.in !== "lo");
  if (level === "ip" && isExit(step) && !isForwarded && !isRecirculated)
    return [
      ...translations,
      [
        "sent",
        `${sourceText(step)} -> ${destinationText(step)} via ${step.out}, ${step.length} bytes${wireguardText(step)}`,
      ],
    ];
  if (level !== "bridge" || !(isExit(step) || hook === "input")) return translations;
  return describeBridge(step, visit, after);
}

/** Describes a frame leaving a bridge. `visit` holds its earlier steps in this namespace. */
function describeBridge(
  step: PathStep,
  visit: readonly PathStep[],
  after: readonly PathStep[],
): readonly HopText[] {
  const { ns, layer, hook } = step;
  const end = after.findIndex(
    (one) => one.ns !== ns || one.layer !== layer || (one.hook === "prerouting" && !one.isBridged),
  );
  const rest = end === -1 ? after : after.slice(0, end);
  // A bridge floods frames for an unknown MAC address to all of its ports.
  const isFlooded = (others: readonly PathStep[]) =>
    others.some((one) => one.level === "bridge" && isExit(one) && one.ns === ns);
  if (hook !== "input" && isFlooded(rest) && !rest.some((one) => one.hook === "input")) return [];
  const entry = visit.findLast(
    (one) => one.level === "bridge" && (one.hook === "prerouting" || one.hook === "output"),
  );
  const network = linkOf(ns, linkOf(ns, step.out ?? step.in)?.bridge)?.network;
  const ports = isFlooded(visit) ? "all ports" : portText(ns, step.out);
  const from = entry?.hook === "prerouting" ? portText(ns, entry.in) : ns.name;
  const text = `${from} -> ${hook === "input" ? ns.name : ports}`;
  return [["bridge", network === undefined ? text : `network ${network}: ${text}`]];
}

/** Lists the policy rules that allowed the probe, at the first step where the host evaluated it. */
function describePolicy(
  { probe }: TraceContext,
  step: PathStep,
  before: readonly PathStep[],
): readonly HopText[] {
  const { ns } = step;
  if (ns.container !== "" || !isPolicyHook(step) || before.some((one) => one.ns === ns && isPolicyHook(one)))
    return [];
  return (ns.node.decisions?.find((one) => one.probe === probe)?.passed ?? []).map((text) => [
    "policy",
    text,
  ]);
}

/** Describes the NAT between two steps in one namespace. Replies get the reverse translation. */
function translationsOf(ctx: TraceContext, from: PathStep, to: PathStep): readonly HopText[] {
  const { ns, direction } = to;
  const rule = from.rules.findLast(({ effect }) => effect === "nat");
  const by = rule === undefined ? "" : `, by ${ruleLine(rule)}`;
  const isVip = [from.destination, to.source].some((address) => ownerOf(ns, address)?.kind === "service");
  const isMesh = ns.container === "" && ns.node.meshService !== undefined && rule === undefined;
  const onHost = isMesh ? "mesh" : "NAT";
  const balancer = isVip ? "VIP" : onHost;
  const texts: HopText[] = [];
  if (destinationText(from) !== destinationText(to)) {
    const owner = direction === "forward" ? ownerText(ctx, ns, to) : "";
    texts.push([
      direction === "forward" ? balancer : "NAT",
      `${destinationText(from)} -> ${destinationText(to)}${owner}${by}`,
    ]);
  }
  if (sourceText(from) !== sourceText(to))
    texts.push([
      direction === "forward" ? "NAT" : balancer,
      `source ${sourceText(from)} -> ${sourceText(to)}${by}`,
    ]);
  return texts;
}

function ownerText(ctx: TraceContext, ns: NetnsView, { destination }: PathStep): string {
  const name = nameAt(ctx, ns, destination);
  const node = ownerOf(ns, destination)?.node;
  if (name === destination) return "";
  return node === undefined || node === name ? `, ${name}` : `, ${name} on ${node}`;
}

function portText(ns: NetnsView, name: string | undefined): string {
  const link = linkOf(ns, name);
  if (link?.vni !== undefined) return "the tunnel";
  return (
    containerAt(ns, name)?.name ??
    (link?.network === undefined ? (name ?? "a deleted interface") : `network ${link.network}`)
  );
}
