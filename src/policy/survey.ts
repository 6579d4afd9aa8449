// Pre-flight check for a policy change. Each node reports its containers on the affected networks and how the
// change would affect them.

import { z } from "zod";
import { Flow } from "../api/index.ts";
import { nodeMethod } from "../cluster/index.ts";
import { AddressText } from "../core/store/index.ts";
import { type ScopedPolicies, serviceOf } from "../network/cnm/index.ts";
import { LabelDigests, type NamedContainer, Policy, truncateDigests } from "../network/policy-rules/index.ts";
import { applyChange, type PolicyChange } from "./cluster-policies.ts";
import { FlowSampler } from "./flows/flow-sampler.ts";
import { type PolicyDeps, samplerDeps } from "./flows/flows.ts";

const Text = z.string().max(1000);

const surveyRpc = nodeMethod({
  name: "policy-survey",
  body: z.object({
    scope: z.enum(["local", "global"]),
    networks: z.array(z.string()),
    change: z.object({ put: z.array(Policy).readonly(), remove: z.array(z.string()).readonly() }),
    findsCuts: z.boolean(),
  }),
  item: z.discriminatedUnion("kind", [
    z.object({
      kind: z.literal("container"),
      network: Text,
      name: Text,
      addresses: z.array(AddressText).max(8).readonly(),
      labels: LabelDigests.optional(),
      imageLabels: LabelDigests.optional(),
    }),
    /**
     * "unsupported": the node can't enforce policies at all, even for routing mesh clients. "obstacle": it
     * can't enforce them for its own containers. "gap": enforcement is incomplete.
     */
    z.object({ kind: z.enum(["unsupported", "obstacle", "gap"]), network: Text, text: Text }),
    z.object({ kind: z.literal("cut"), flow: Flow }),
  ]),
});

export interface SurveyRequest {
  readonly scope: ScopedPolicies["scope"];
  readonly networks: readonly string[];
  readonly change: PolicyChange;
  readonly findsCuts: boolean;
}

/** The combined results of a policy pre-flight check on all nodes. */
export interface PolicySurvey {
  readonly containers: readonly (NamedContainer & { readonly network: string })[];
  /** Reasons why policies cannot be enforced for some of a network's containers. */
  readonly obstacles: readonly { readonly network: string; readonly text: string }[];
  readonly warnings: readonly string[];
  readonly cut: readonly Flow[];
  /** Nodes that failed to respond, so their containers are not included. */
  readonly unreachable: readonly { readonly Node: string; readonly Reason: string }[];
}

/** Timeout for each node's response. */
const timeoutMs = 15_000;
/** Maximum warnings (`gaps`) and newly denied flows (`cuts`) that a node reports. */
const limits = { gaps: 20, cuts: 1000 } as const;

/** Registers the RPC handler that reports how a policy change would affect this node. */
export function serveSurveys(deps: PolicyDeps): void {
  const { controller, node } = deps;
  const { policies } = controller;
  node.nodeRpc.handle(surveyRpc, async ({ scope, networks, change, findsCuts }) => {
    const proposed = { scope, policies: applyChange(policies.list(scope), change) };
    const existing = controller
      .networks()
      .filter((one) => networks.includes(one.name) && one.info().scope === scope);
    const containers = existing.flatMap(({ id, name: network }) =>
      policies.members(id).map((member) => {
        const [labels, imageLabels] = [member.labels, member.imageLabels].map(
          (some) => some && truncateDigests(some),
        );
        return {
          kind: "container",
          network,
          name: serviceOf(member) ?? member.name,
          addresses: member.addresses,
          labels,
          imageLabels,
        } as const;
      }),
    );
    const obstacles = networks.flatMap((network) => {
      const blocker = policies.blocker(existing.find(({ name }) => name === network)?.driver ?? "overlay"); // a stack's network may not exist yet
      if (blocker === undefined) return [];
      const kind = blocker.reason === "kernel-unsupported" ? "unsupported" : "obstacle";
      return { kind, network, text: `${blocker.text}: ${blocker.advice}` } as const;
    });
    const gaps = policies
      .gaps(proposed)
      .filter(({ network, level }) => level === "warning" && networks.includes(network));
    const cut = findsCuts
      ? await new FlowSampler(samplerDeps(deps), { isAlone: scope === "local" }).deniedBy(proposed)
      : [];
    return [
      ...obstacles,
      ...gaps
        .slice(0, limits.gaps)
        .map(
          ({ network, text, advice }) =>
            ({ kind: "gap", network, text: `${text}: ${advice}`.slice(0, 1000) }) as const,
        ),
      ...gaps.slice(limits.gaps, limits.gaps + 1).map(
        ({ network }) =>
          ({
            kind: "gap",
            network,
            text: `run weft doctor to see ${gaps.length - limits.gaps} more warnings`,
          }) as const,
      ),
      ...cut.slice(0, limits.cuts).map((flow) => ({ kind: "cut", flow }) as const),
      ...containers,
    ];
  });
}

/** Runs the pre-flight check on this host, or on every node for `global` scope. Never rejects. */
export async function survey(
  { node: { nodeRpc } }: PolicyDeps,
  request: SurveyRequest,
): Promise<PolicySurvey> {
  const isLocal = request.scope === "local";
  const body = { ...request, networks: [...request.networks] };
  const responses = await nodeRpc.collect(surveyRpc, body, {
    nodes: isLocal ? [nodeRpc.own] : "all",
    idleMs: timeoutMs,
  });
  const items = responses.flatMap(({ hostname, items }) => items.map((item) => ({ ...item, hostname })));
  const containers = items.filter((item) => item.kind === "container");
  const obstacles: PolicySurvey["obstacles"][number][] = [];
  const warnings: string[] = [];
  for (const item of items) {
    if (item.kind === "container" || item.kind === "cut") continue;
    const { network, hostname } = item;
    const text = isLocal ? item.text : `on ${hostname}, ${item.text}`;
    if (item.kind === "gap") warnings.push(text);
    else if (
      isLocal ||
      item.kind === "unsupported" ||
      containers.some((one) => one.network === network && one.hostname === hostname)
    )
      obstacles.push({ network, text });
    else warnings.push(`${text}. Until then, containers on that node cannot join network ${network}`);
  }
  return {
    containers,
    obstacles,
    warnings,
    cut: items.flatMap((item) => (item.kind === "cut" ? { ...item.flow, Node: item.hostname } : [])),
    unreachable: responses.flatMap(({ hostname: Node, failure: Reason }) =>
      Reason === undefined ? [] : { Node, Reason },
    ),
  };
}
