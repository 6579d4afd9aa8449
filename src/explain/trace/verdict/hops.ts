import type { TraceHop } from "../../../api/index.ts";
import { isOwnTable } from "../../../kernel/index.ts";
import { isJudged, type RuleMatch } from "../evidence.ts";
import { hasArrived, isExit } from "./path.ts";
import {
  containerAt,
  destinationText,
  linkOf,
  nameAt,
  ownerOf,
  type Scene,
  type SeenPlace,
  type Step,
  sourceText,
  wireguardText,
} from "./scene.ts";

type Words = readonly [step: TraceHop["Step"], text: string];

/** Condenses a path into user-facing hops. With `isVerbose`, each lists the rules matched before it. */
export function hopsOf(scene: Scene, steps: readonly Step[], isVerbose: boolean): readonly TraceHop[] {
  let rules: readonly string[] = [];
  return steps.flatMap((step, at) => {
    const before = steps.slice(0, at);
    const hops = [
      ...wordsFor(scene, step, before, steps.slice(at + 1)),
      ...policyWords(scene, step, before),
    ].map(([Step, Text], nth) => ({
      ...placeOf(step),
      ...{ Step, Text, Rules: nth === 0 ? [...rules] : [] },
    }));
    rules = [...(hops.length === 0 ? rules : []), ...(isVerbose ? step.rules.map(ruleLine) : [])];
    return hops;
  });
}

export function placeOf({ place, way }: Step): Pick<TraceHop, "Node" | "Namespace" | "Direction"> {
  return { Node: place.node.name, Namespace: place.name, Direction: way === "there" ? "forward" : "return" };
}

/** Formats a rule with its location: `ip filter INPUT, handle 12: udp dport 4789 drop`. */
export function ruleLine({ table, chain, handle, text }: RuleMatch): string {
  return `${table} ${chain}${handle === undefined ? "" : `, handle ${handle}`}: ${text}`;
}

/** Whether a rule is in one of weft's tables. */
export function isOwnRule({ table }: RuleMatch): boolean {
  return isOwnTable(table.slice(table.indexOf(" ") + 1));
}

function wordsFor(
  scene: Scene,
  step: Step,
  before: readonly Step[],
  after: readonly Step[],
): readonly Words[] {
  const { place, layer, level, hook, edge } = step;
  const previous = before.at(-1);
  const translations =
    previous?.place === place && previous.layer === layer ? translationsOf(scene, previous, step) : [];
  if (edge === "start" || step.isBridged) return translations;
  if (layer === "tunnel") {
    const [to, from] = [step.destination, step.source].map((address) => nameAt(scene, place, address));
    if (isExit(step))
      return [...translations, ["tunnel", `sent to ${to}, ${destinationText(step)}${wireguardText(step)}`]];
    return hook === "input" ? [["tunnel", `received from ${from}`]] : translations;
  }
  const visit = before.slice(before.findLastIndex((one) => one.place !== place || one.layer !== layer) + 1);
  const isForwarded = visit.some((one) => one.level === "ip" && one.hook === "forward" && !one.isBridged);
  if (hasArrived(step))
    return [...translations, ["arrived", `${sourceText(step)} -> ${destinationText(step)}`]];
  if (level === "ip" && hook === "forward")
    return [["route", `${portText(place, step.in)} -> ${portText(place, step.out)}`]];
  if (level === "ip" && isExit(step) && !isForwarded)
    return [
      ...translations,
      [
        "sent",
        `${sourceText(step)} -> ${destinationText(step)} by ${step.out}, ${step.length} bytes${wireguardText(step)}`,
      ],
    ];
  if (level !== "bridge" || !(isExit(step) || hook === "input")) return translations;
  // A bridge floods frames for an unknown MAC address to all of its ports.
  const isFlooded = (others: readonly Step[]) =>
    others.some((one) => one.level === "bridge" && isExit(one) && one.place === place);
  const rest = after.slice(
    0,
    after.findIndex(
      (one) => one.place !== place || one.layer !== layer || (one.hook === "prerouting" && !one.isBridged),
    ) >>> 0,
  );
  if (hook !== "input" && isFlooded(rest) && !rest.some((one) => one.hook === "input")) return [];
  const entry = visit.findLast(
    (one) => one.level === "bridge" && (one.hook === "prerouting" || one.hook === "output"),
  );
  const network = linkOf(place, linkOf(place, step.out ?? step.in)?.bridge)?.network;
  const to = hook === "input" ? place.name : isFlooded(visit) ? "all its ports" : portText(place, step.out);
  const from = entry?.hook === "prerouting" ? portText(place, entry.in) : place.name;
  return [["bridge", `${network === undefined ? "" : `network ${network}: `}${from} -> ${to}`]];
}

/** Lists the policy rules that allowed the probe, at the first step where the host evaluated it. */
function policyWords({ probe }: Scene, step: Step, before: readonly Step[]): readonly Words[] {
  const { place } = step;
  if (place.container !== "" || !isJudged(step) || before.some((one) => one.place === place && isJudged(one)))
    return [];
  return (place.node.rulings?.find((one) => one.probe === probe)?.passed ?? []).map((text) => [
    "policy",
    text,
  ]);
}

/** Describes the NAT between two steps in one namespace. Replies get the reverse translation. */
function translationsOf(scene: Scene, from: Step, to: Step): readonly Words[] {
  const { place, way } = to;
  const rule = from.rules.findLast((one) => !isOwnRule(one) && /nat|masq|redir/i.test(one.text));
  const by = rule === undefined ? "" : `, by ${ruleLine(rule)}`;
  const isVip = [from.destination, to.source].some((address) => ownerOf(place, address)?.kind === "service");
  const isMesh = place.container === "" && place.node.meshService !== undefined && rule === undefined;
  const balancer = isVip ? "VIP" : isMesh ? "mesh" : "NAT";
  const words: Words[] = [];
  if (destinationText(from) !== destinationText(to)) {
    const owner = way === "there" ? ownerText(scene, place, to) : "";
    words.push([
      way === "there" ? balancer : "NAT",
      `${destinationText(from)} -> ${destinationText(to)}${owner}${by}`,
    ]);
  }
  if (sourceText(from) !== sourceText(to))
    words.push([way === "there" ? "NAT" : balancer, `source ${sourceText(from)} -> ${sourceText(to)}${by}`]);
  return words;
}

function ownerText(scene: Scene, place: SeenPlace, { destination }: Step): string {
  const name = nameAt(scene, place, destination);
  const node = ownerOf(place, destination)?.node;
  return name === destination ? "" : `, ${name}${node === undefined || node === name ? "" : ` on ${node}`}`;
}

function portText(place: SeenPlace, name: string | undefined): string {
  const link = linkOf(place, name);
  if (link?.vni !== undefined) return "the tunnel";
  return (
    containerAt(place, name)?.name ??
    (link?.network === undefined ? (name ?? "a link that is gone now") : `network ${link.network}`)
  );
}
