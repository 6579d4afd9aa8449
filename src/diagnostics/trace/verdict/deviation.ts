// A packet that a third-party rule sends off its path usually dies somewhere else, often in one of weft's own
// chains, or reaches the wrong server. The cause is the first such change.

import type { TraceCause } from "../../../api/index.ts";
import type { RuleMatch } from "../protocol/evidence.ts";
import { ruleLine } from "./hops.ts";
import {
  destinationText,
  nameAt,
  netnsWith,
  ownerOf,
  type PathStep,
  packetText,
  routeOf,
  type TraceContext,
  type TraceFailure,
} from "./trace-context.ts";

/** Failures that a changed address or missing connection tracking can lead to. */
const consequences: readonly TraceCause[] = ["policy", "no-shared-network", "no-route", "not-seen"];

/** Returns the first unexpected change to a packet. `failure` is what finally happened to it, if it failed. */
export function firstDeviation(
  ctx: TraceContext,
  steps: readonly PathStep[],
  failure: TraceFailure | undefined,
): { readonly step: PathStep; readonly failure: TraceFailure; readonly mayBeIntended?: boolean } | undefined {
  const mayBeConsequence =
    failure !== undefined && (consequences.includes(failure.cause) || ctx.outcome.result === "reset");
  for (const [at, step] of steps.entries()) {
    const { ns, rules } = step;
    const next = steps[at + 1];
    const after = next?.ns === ns && next.layer === step.layer && next.direction === "forward" ? next : step;
    const [nat, untrack] = (["nat", "conntrack"] as const).map((wanted) =>
      rules.find(({ effect }) => effect === wanted),
    );
    const deviation = (rule: RuleMatch | undefined, action: string) => ({
      step,
      failure: blame(step, rule, action),
    });

    const needsTracking =
      step.layer === "inner" && (ctx.container !== "" || ctx.nodes.some(({ report }) => report?.proxyTarget));
    if (untrack && needsTracking && mayBeConsequence)
      return deviation(
        untrack,
        `overrides connection tracking for ${packetText(step)}, which NAT and policies depend on`,
      );
    if (destinationText(after) !== destinationText(step) && isMisdirected(step, after, nat, failure))
      return {
        ...deviation(
          nat,
          `redirects ${packetText(step)} from ${destinationText(step)} to ${destinationText(after)}`,
        ),
        // NAT reflection and transparent proxies redirect addresses that weft doesn't own.
        mayBeIntended:
          failure === undefined &&
          nameAt(ctx, ns, step.destination) === step.destination &&
          !routeOf(ns, step.destination)?.isLocal,
      };
    // Masquerading outbound traffic is normal, as long as the new source is a local address.
    const isInternal = step.layer === "tunnel" || Boolean(netnsWith(ctx, ns, step.destination)?.container);
    if (
      nat &&
      after.source !== step.source &&
      mayBeConsequence &&
      (isInternal || !routeOf(ns, after.source)?.isLocal)
    )
      return deviation(
        nat,
        `changes the source of ${packetText(step)} from ${step.source} to ${after.source}`,
      );
  }
  return undefined;
}

/** Whether a change of destination is unexpected. weft itself translates only VIPs and local addresses. */
function isMisdirected(
  { ns, layer, destination }: PathStep,
  after: PathStep,
  rule: RuleMatch | undefined,
  failure: TraceFailure | undefined,
): boolean {
  const isLocal = routeOf(ns, destination)?.isLocal !== false;
  const staysLocal = routeOf(ns, after.destination)?.isLocal === true;
  // Containers redirect traffic to their own sidecar proxies, and from one port to another.
  if (ns.container !== "" && staysLocal && failure === undefined) return false;
  if (rule === undefined) return !isLocal && ownerOf(ns, destination)?.kind !== "service";
  if (layer === "tunnel") return failure !== undefined;
  if (!isLocal || (ns.container === "" && ns.node.proxyTarget !== undefined)) return true;
  // Other software, such as Docker, forwards its own ports. Such a rule is at fault if it leads nowhere.
  return failure?.cause === (staysLocal ? "no-listener" : "no-route");
}

function blame({ ns }: PathStep, rule: RuleMatch | undefined, action: string): TraceFailure {
  const culprit = rule ? `the rule "${rule.text}" in ${rule.table} ${rule.chain}` : "NAT outside of nftables";
  const list = rule ? `nft -a list chain ${rule.table} ${rule.chain}` : "iptables-legacy-save -t nat";
  return {
    cause: "firewall",
    verdict: `${ns.container === "" ? "On" : "In"} ${ns.name}, ${culprit} ${action}.`,
    advice: `Remove the rule, or narrow it to exclude this traffic. To find it, run \`${list}\` there.`,
    detail: `diverted by ${rule ? ruleLine(rule) : culprit}`,
  };
}

/** Lists third-party rules that changed other parts of a packet, such as its mark. */
export function otherChanges(steps: readonly PathStep[]): readonly string[] {
  const changes = steps.flatMap((step) =>
    step.rules
      .filter(({ effect }) => effect === "mangle")
      .map((rule) => `A rule on ${step.ns.name} modified ${packetText(step)}: ${ruleLine(rule)}.`),
  );
  return [...new Set(changes)];
}
