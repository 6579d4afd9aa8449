import { performance } from "node:perf_hooks";
import type { Policy } from "../../src/network/policy-rules/index.ts";
import { figureOf, type ServiceFigure } from "./figure.ts";
import { type ServiceHost, withServiceHost } from "./service-host.ts";

/** Measures the latency of policy updates. */
export function policyFigures(rounds: number): Promise<readonly ServiceFigure[]> {
  return withServiceHost((host) => changeFigures(host, rounds));
}

async function changeFigures(host: ServiceHost, rounds: number): Promise<readonly ServiceFigure[]> {
  const { controller, network } = host;
  const add = (name: string, at: number) =>
    controller.createSandbox(name, {
      endpoints: [{ network }],
      labels: { given: { role: `r${at % 10}` }, ofImage: {} },
    });
  for (let at = 0; at < 1000; at++) await add(`box${at}`, at);
  const timed = async (work: () => Promise<unknown>) => {
    const startedAt = performance.now();
    await work();
    return performance.now() - startedAt;
  };
  const repeated = async (work: (round: number) => Promise<number>) => {
    const samples: number[] = [];
    for (let round = 0; round < 2 * rounds; round++) samples.push(await work(round));
    return samples;
  };
  const all = { name: "all", network: "app", select: {} };
  const set = (...policies: Policy[]) => timed(() => controller.policies.set({ scope: "local", policies }));
  const start = async (round: number) => {
    const ms = await timed(() => add("one-more", round));
    await controller.sandbox("one-more").delete();
    await controller.idle();
    return ms;
  };
  const without = await repeated(start);
  const first = await repeated((round) =>
    set().then(() => set({ ...all, ingress: [{ ports: [round + 1] }] })),
  );
  const rule = await repeated((round) =>
    set({ ...all, ingress: [{ from: [{ labels: { role: `r${round}` } }], ports: [80 + round] }] }),
  );
  const closing = await repeated((round) => set({ ...all, [round % 2 === 0 ? "egress" : "ingress"]: [] }));
  return [
    figureOf("1,000 endpoints: apply a new rule to all", "ms", rule),
    figureOf("1,000 endpoints: switch the isolated direction", "ms", closing),
    figureOf("1,000 endpoints: apply the network's first policy", "ms", first),
    figureOf("1,000 endpoints: add one, vs. no policy", "ms", await repeated(start), without),
  ];
}
