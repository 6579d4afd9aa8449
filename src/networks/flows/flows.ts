// `weft flows`. Each node looks at its kernel's tables while somebody asks, and at no other time.

import { z } from "zod";
import { type Flow, type FlowQuery, FlowReport } from "../../api/index.ts";
import { answers, type ClusterNode, question } from "../../cluster/index.ts";
import type { Controller } from "../../cnm/index.ts";
import { type Clock, type Id, isWeftError, runAll } from "../../core/index.ts";
import { flowFilter } from "./flow-filter.ts";
import { FlowSampler, type SamplerParts } from "./flow-sampler.ts";

/** The parts of a daemon that policies and flows use. */
export interface PolicyParts {
  readonly controller: Controller;
  readonly node: ClusterNode;
  readonly clock: Clock;
}

const Word = z.string().max(300).optional();
const FlowsBody = z.object({
  follow: z.boolean(),
  isAlone: z.boolean(),
  /** The node that asks. Its own answer says `complete` after each look, and so is the reader's clock. */
  reader: z.string(),
  denied: z.boolean(),
  network: Word,
  from: Word,
  to: Word,
  port: Word,
});
const flowsQuestion = question({ name: "flows", body: FlowsBody, item: FlowReport });

/** The least pause between two looks, in ms. The kernel keeps an ended connection for 10 s at least. */
const lookEveryMs = 1000;
/** How long a node may be silent in an answer that has an end, in ms. */
const silenceMs = 15_000;

/** Returns what a {@link FlowSampler} needs. */
export function samplerParts({ controller, node: { questions }, clock }: PolicyParts): SamplerParts {
  return { controller, clock, hostnameOf: (id = questions.own) => questions.hostnameOf(id) };
}

/** Lets this host tell its flows to whoever asks. */
export function answerFlows(parts: PolicyParts): void {
  parts.node.questions.answer(flowsQuestion, async (body, signal, send) => {
    const { controller, clock } = parts;
    const sampler = new FlowSampler(samplerParts(parts), body);
    const isWanted = flowFilter(body);
    const watches = new Map<Id, () => Promise<void>>();
    try {
      for (let isFirst = true; isFirst || body.follow; isFirst = false) {
        if (body.follow) await watchNetworks(controller, body.network, watches);
        const began = clock.monotonic();
        const reports = await sampler.look();
        const tookMs = clock.monotonic() - began;
        for (const report of reports) if (report.Type !== "flow" || isWanted(report)) await send(report);
        if (isFirst || body.reader === parts.node.questions.own) await send({ Type: "complete", Node: "" });
        if (body.follow) await clock.sleep(Math.max(lookEveryMs, 4 * tookMs), signal); // a large table must not take the daemon's time
      }
      return [];
    } finally {
      await runAll("end of the flows", [...watches.values()]);
    }
  });
}

/** Adds the networks that are not watched yet. */
async function watchNetworks(
  controller: Controller,
  wanted: string | undefined,
  watches: Map<Id, () => Promise<void>>,
): Promise<void> {
  for (const { id, name, driver } of controller.networks()) {
    if (watches.has(id) || (wanted ?? name) !== name || controller.policies.obstacle(driver) !== undefined)
      continue;
    try {
      watches.set(id, await controller.policies.watch(id));
    } catch (error) {
      if (!isWeftError(error, "NETWORK_NOT_FOUND")) throw error; // it was removed meanwhile
    }
  }
}

/** See PolicyOperations.flows(). Throws NETWORK_NOT_FOUND and INVALID_OPTION. */
export function askFlows(
  { controller, node }: PolicyParts,
  { signal, ...query }: FlowQuery,
): AsyncIterable<FlowReport> {
  const network = query.network === undefined ? undefined : controller.network(query.network);
  const body = {
    ...query,
    network: network?.name,
    reader: node.questions.own,
    isAlone: !node.isManager || network?.info().scope === "local",
  };
  const obstacle = controller.policies.obstacle(network?.driver ?? "bridge");
  const gaps: FlowReport[] = [];
  if (obstacle !== undefined)
    gaps.push(missing(node.questions.hostnameOf(body.reader), `${obstacle.text}: ${obstacle.advice}`));
  if (body.isAlone && network?.info().scope === "global")
    gaps.push(missing("the other nodes", "only a manager can ask them"));
  return readFlows(node, body, gaps, flowFilter(body), signal);
}

async function* readFlows(
  node: ClusterNode,
  body: z.infer<typeof FlowsBody>,
  gaps: readonly FlowReport[],
  isWanted: (flow: Flow) => boolean,
  signal: AbortSignal,
): AsyncIterable<FlowReport> {
  const { questions, records } = node;
  const [complete, away] = [new Set<Id>(), new Set<Id>()];
  // An endless answer has no time limit, so nothing else would name these nodes.
  const newlyAway = () =>
    (body.follow && !body.isAlone && node.isManager ? records.nodes : []).flatMap(({ id }) => {
      const status = node.manager.statusOf(id);
      if (answers(status)) away.delete(id);
      if (answers(status) || away.has(id)) return [];
      away.add(id);
      return missing(questions.hostnameOf(id), `it is ${status.state}`);
    });
  yield* [...gaps, ...newlyAway()];
  const asking = {
    nodes: body.isAlone ? [questions.own] : "all",
    silenceMs: body.follow ? Number.POSITIVE_INFINITY : silenceMs,
    signal,
  } as const;
  for await (const { node: id, items, failure } of questions.ask(flowsQuestion, body, asking)) {
    const Node = questions.hostnameOf(id); // a node may lie about its name, and about the filters
    for (const item of items)
      if (item.Type === "complete" && complete.has(id))
        yield* id === questions.own ? newlyAway() : [missing(Node, "its daemon has restarted")];
      else if (item.Type !== "flow" || isWanted(item)) {
        if (item.Type === "complete") complete.add(id);
        yield { ...item, Node };
      }
    if (failure !== undefined) yield missing(Node, failure);
  }
}

function missing(Node: string, Reason: string): FlowReport {
  return { Type: "missing", Node, Reason };
}
