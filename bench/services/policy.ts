import { performance } from "node:perf_hooks";
import type { Policy } from "../../src/network/policy-rules/index.ts";
import { startWebServer, webPort } from "../peers/traffic.ts";
import { figureOf, interleave, type ServiceFigure } from "./figure.ts";
import { load, type RequestPath } from "./requests.ts";
import { addMember, type ServiceHost, withServiceHost } from "./service-host.ts";

/** Builds ingress and egress policies with `count` rules in total. The matching rule comes last. */
function policiesOf(network: string, count: number): readonly Policy[] {
  const others = Array.from({ length: count - 2 }, (_, at) => ({
    from: [{ cidr: `172.16.${at >> 8}.${at & 255}` }],
    ports: [20_000 + at],
  }));
  const [client, server] = [{ container: `${network}-client` }, { container: `${network}-server` }];
  return [
    {
      name: `${network}-in`,
      network,
      select: server,
      ingress: [...others, { from: [client], ports: [webPort] }],
    },
    { name: `${network}-out`, network, select: client, egress: [{ to: [server], ports: [webPort] }] },
  ];
}

/** Measures HTTP throughput with and without network policies, and the latency of policy updates. */
export async function policyFigures(rounds: number): Promise<readonly ServiceFigure[]> {
  const traffic = await withServiceHost((plain) =>
    withServiceHost((host) => trafficFigures(plain, host, rounds)),
  );
  return [...traffic, ...(await withServiceHost((host) => changeFigures(host, rounds)))];
}

/** `plain` is the baseline host, with no policies. */
async function trafficFigures(
  plain: ServiceHost,
  host: ServiceHost,
  rounds: number,
): Promise<readonly ServiceFigure[]> {
  const servers: { stop(): Promise<void> }[] = [];
  const pathOn = async ({ controller }: ServiceHost, name: string): Promise<RequestPath> => {
    const site = { controller, network: await controller.createNetwork("bridge", name) };
    const [client, server] = [
      await addMember(site, `${name}-client`),
      await addMember(site, `${name}-server`),
    ];
    servers.push(await startWebServer(server.netns, webPort));
    return { client: client.netns, address: server.address };
  };
  try {
    const paths = {
      "policies only on other networks": await pathOn(host, "none"),
      "only br_netfilter and conntrack": await pathOn(host, "audited"),
      "10 rules": await pathOn(host, "few"),
      "10,000 rules": await pathOn(host, "many"),
    };
    await host.controller.policies.set({
      scope: "local",
      policies: [
        ...policiesOf("audited", 10).map((policy) => ({ ...policy, mode: "audit" }) as const),
        ...policiesOf("few", 10),
        ...policiesOf("many", 10_000),
      ],
    });
    const figures: ServiceFigure[] = [];
    for (const [connection, work] of [
      ["keep-alive", "requests"],
      ["close", "new connections"],
    ] as const)
      for (const [name, path] of Object.entries(paths)) {
        // Use a fresh client each time: closing thousands of connections depletes its ephemeral ports.
        const before = await pathOn(plain, `none${figures.length}`);
        const [own, peer] = await interleave(
          connection === "close" ? 4 : 4 * rounds,
          [path, before],
          async (one) => (await load(one, connection)).rate,
        );
        figures.push(figureOf(`${work} with ${name}`, "per second", own, peer));
      }
    return figures;
  } finally {
    for (const server of servers) await server.stop();
  }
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
