// `weft flows`. Each node looks at its kernel's tables while somebody asks, and at no other time.

import { z } from "zod";
import { type FlowQuery, FlowReport } from "../../api/index.ts";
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
        if (isFirst) await send({ Type: "complete", Node: "" });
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
    isAlone: !node.isManager || network?.info().scope === "local",
  };
  const isWanted = flowFilter(body);
  const { questions, records } = node;
  const obstacle = controller.policies.obstacle(network?.driver ?? "bridge");

  return (async function* () {
    if (obstacle !== undefined)
      yield {
        Type: "missing",
        Node: questions.hostnameOf(questions.own),
        Reason: `${obstacle.text}: ${obstacle.advice}`,
      };
    // An endless answer has no time limit, so nothing else would name these nodes.
    for (const { id } of body.follow && !body.isAlone ? records.nodes : []) {
      const status = node.manager.statusOf(id);
      if (!answers(status))
        yield { Type: "missing", Node: questions.hostnameOf(id), Reason: `it is ${status.state}` };
    }
    const asking = {
      nodes: body.isAlone ? [questions.own] : "all",
      silenceMs: body.follow ? Number.POSITIVE_INFINITY : silenceMs,
      signal,
    } as const;
    for await (const { node: id, items, failure } of questions.ask(flowsQuestion, body, asking)) {
      const Node = questions.hostnameOf(id); // a node may lie about its name, and about the filters
      for (const item of items) if (item.Type !== "flow" || isWanted(item)) yield { ...item, Node };
      if (failure !== undefined) yield { Type: "missing", Node, Reason: failure };
    }
  })();
}
