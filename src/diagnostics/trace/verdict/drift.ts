// The other verdicts describe what happened to a packet, and don't check weft's own configuration. If one of
// them may be only a symptom, the drift on the packet's path replaces it. A definite cause is never replaced.

import { capitalized } from "../../../core/index.ts";
import type { DriftedObject } from "../protocol/evidence.ts";
import { placeText, positionText } from "./findings.ts";
import {
  type NetnsView,
  netnsWith,
  type PathStep,
  packetText,
  type TraceContext,
  type TracedNode,
  type TraceFailure,
} from "./trace-context.ts";

/** Maximum number of drifted objects that a verdict lists. */
const maxListed = 3;

/**
 * Returns the drift that explains `failure`, or else `failure` itself, with findings about the nodes that
 * couldn't be checked. `steps` is the path that the probe and its reply took, up to the failure.
 */
export function blameDrift(
  ctx: TraceContext,
  steps: readonly PathStep[],
  failure: TraceFailure,
): { readonly failure: TraceFailure; readonly findings: readonly string[] } {
  const { suspects, detail } = failure;
  if (suspects === undefined) return { failure, findings: [] };
  const path = namespacesOnPath(ctx, steps);
  const nodes = [...new Set(path.map(({ node }) => node))];
  for (const node of nodes) {
    const drifted = (ctx.drift?.[node.id] ?? []).filter(
      (object) => suspects.includes(object.area) && isOnPath(object, node, path),
    );
    if (drifted.length > 0)
      return { failure: { ...driftFailure(ctx, steps.at(-1), node, drifted), detail }, findings: [] };
  }
  const findings = nodes
    .filter(({ id }) => ctx.drift?.[id] === undefined)
    .map(({ name }) => `The drift check on ${name} failed or timed out. Run \`weft drift\` on that node.`);
  return { failure, findings };
}

/** Returns where the packet was lost, then where it was headed, and then where it had been. */
function namespacesOnPath(ctx: TraceContext, steps: readonly PathStep[]): readonly NetnsView[] {
  const visited = steps.map(({ ns }) => ns).toReversed();
  // A tunnel packet is headed for a host, and the packet inside it for a container.
  const receivers = [steps.at(-1), steps.findLast(({ layer }) => layer === "inner")].map(
    (step) => step && netnsWith(ctx, step.ns, step.destination),
  );
  return [visited[0], ...receivers, ...visited, ctx.source].filter((ns) => ns !== undefined);
}

function isOnPath(
  { container, network, mac }: DriftedObject,
  node: TracedNode,
  path: readonly NetnsView[],
): boolean {
  if (container !== undefined) return path.some((ns) => ns.node === node && ns.container === container);
  if (mac !== undefined) return node.owners.some((owner) => owner.mac === mac);
  if (network === undefined) return true;
  return path.some(({ endpoints, links }) => [...endpoints, ...links].some((one) => one.network === network));
}

function driftFailure(
  { source }: TraceContext,
  last: PathStep | undefined,
  { name }: TracedNode,
  drifted: readonly DriftedObject[],
): TraceFailure {
  const loss = last
    ? `${capitalized(packetText(last))} was lost ${placeText(last.ns)}, ${positionText(last)}`
    : `The probe did not leave ${source?.name}`;
  const descriptions = [...new Set(drifted.map(({ description }) => description))];
  const more = descriptions.length > maxListed ? "; and more" : "";
  return {
    cause: "drift",
    verdict: `${loss}, and ${name} has drifted from its desired state (${descriptions.slice(0, maxListed).join("; ")}${more}).`,
    advice: `Run \`weft drift --repair\` on ${name}, and stop the process that changed the configuration.`,
  };
}
