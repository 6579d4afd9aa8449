import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { z } from "zod";
import { type Finding, InboundTraceRequest, TraceRequest } from "../../src/api/index.ts";
import { HostExplain, type HostExplainInit } from "../../src/diagnostics/host-explain.ts";
import { EventLog, type Loss, lossFindings } from "../../src/diagnostics/index.ts";
import { watchInboundRpc } from "../../src/diagnostics/trace/protocol/inbound-rpcs.ts";
import { collectAll } from "../api/fake-service.ts";
import { MemoryCluster, type MemoryHost } from "../cluster/simulation/memory-cluster.ts";
import { unavailable } from "../linux/facts/fixed-facts.ts";

/** Creates a manager and two workers. Each host's doctor is stubbed to return a single finding. */
async function threeHosts() {
  const cluster = new MemoryCluster("explain");
  const hosts = [await cluster.add(), await cluster.add(), await cluster.add()] as const;
  const { clock } = hosts[0].node.manager;
  const losses: Loss[] = [];
  const findings: Finding[] = [];
  const explainOn = ({ node, controller, name, facts }: MemoryHost) => {
    const host = {
      doctor: async () => [
        {
          Code: "disk",
          Reason: "disk/test",
          Args: {},
          Subject: "",
          Check: name,
          Level: "ok",
          Certainty: "observed",
          Found: "",
          Advice: "",
        },
        ...findings,
      ],
    };
    const init: unknown = {
      node,
      controller,
      facts,
      clock,
      random: cluster.random,
      host,
      problems: async () => [],
      bundle: { info: () => ({ Name: name, Token: "canary" }) },
      prober: { losses: () => losses },
      events: new EventLog(clock, name),
    };
    return new HostExplain(init as HostExplainInit, new AbortController().signal); // partial stub
  };
  const [manager, worker] = [explainOn(hosts[0]), explainOn(hosts[1]), explainOn(hosts[2])];
  return { cluster, hosts, manager, worker, losses, findings };
}

test("cluster-wide diagnostics report nodes that do not respond", async () => {
  const { cluster, hosts, manager, worker } = await threeHosts();
  await hosts[2].powerOff();
  const lists = await cluster.during(manager.clusterDoctor());
  assert.deepEqual(
    lists.map(({ Node, Items, Failure }) => [Node, Items.map(({ Check }) => Check), typeof Failure]),
    [
      ["host1", ["host1"], "undefined"],
      ["host2", ["host2"], "undefined"],
      ["host3", [], "string"],
    ],
  );
  await assert.rejects(worker.clusterDoctor(), { code: "NOT_A_MANAGER" });
});

test("a support bundle covers reachable nodes on a manager, and only the local node on a worker", async () => {
  const { cluster, hosts, manager, worker } = await threeHosts();
  await hosts[2].powerOff();
  const recordsOn = async (explain: HostExplain) =>
    (await cluster.during(explain.clusterBundle())).map(
      ({ Items, Failure }) => Items[0]?.Records ?? (Failure && "missing"),
    );
  assert.deepEqual(await recordsOn(manager), [[{ Name: "host1" }], [{ Name: "host2" }], "missing"]);
  assert.deepEqual(await recordsOn(worker), ["missing", [{ Name: "host2" }], "missing"]);
});

test("a support bundle rejects unknown sections and oversized responses from workers", async () => {
  const { cluster, hosts, manager } = await threeHosts();
  const rpc = { name: "bundle", body: z.null(), item: z.unknown() };
  hosts[1].node.nodeRpc.handle(rpc, () => [{ Section: "../../escape", Records: [] }]);
  hosts[2].node.nodeRpc.handle(rpc, () => Array(25).fill({ Section: "log", Records: ["x".repeat(400_000)] }));
  const [own, invalid, oversized] = await cluster.during(manager.clusterBundle());
  assert.deepEqual([own?.Failure, invalid?.Items], [undefined, []]);
  assert.match(oversized?.Failure ?? "", /exceeds 8000000 bytes/);
});

test("cluster-wide diagnostics include a blocked port that is detected mid-run", async () => {
  const { cluster, hosts, manager, losses } = await threeHosts();
  const lists = manager.clusterDoctor();
  const [from, to] = [hosts[1].node.nodeRpc.own, hosts[2].node.nodeRpc.own];
  losses.push({ from, to, channel: "tunnel", isDirected: true });
  assert.deepEqual(
    (await cluster.during(lists)).map(({ Items }) => Items.map(({ Found }) => Found).join("")),
    ["4789/udp from host2 to host3 is blocked", "", ""],
  );
});

test("the cluster event stream warns that events from an unreachable node are missing", async () => {
  const { cluster, hosts, manager } = await threeHosts();
  await hosts[2].powerOff();
  for (const reason of [/has not responded yet/, /^node is down$/]) {
    const query = { since: "1h", until: "0s", filters: {}, signal: new AbortController().signal };
    const [event, ...others] = await cluster.during(collectAll(manager.events(query)));
    assert.deepEqual([event?.Action, event?.Actor.Name, others], ["events-missing", "host3", []]);
    assert.match(event?.Actor.Attributes.reason ?? "", reason);
    await cluster.time.run(120_000);
  }
});

test("a packet trace fails with a clear error if the source container is unknown or ambiguous", async () => {
  const { cluster, hosts, manager, worker } = await threeHosts();
  const traceError = (explain: HostExplain, From: string, To = "db") =>
    cluster.during(explain.trace(TraceRequest.parse({ From, To })).then(() => "", String));
  for (const { controller } of hosts.slice(1)) await cluster.during(controller.createSandbox("twin", {}));
  assert.match(await traceError(manager, "twin"), /Specify twin@host2 or twin@host3$/);
  assert.match(await traceError(manager, "nobody"), /no container, service or node named nobody/);
  assert.match(await traceError(worker, "nobody"), /Only a manager can start a trace on another node$/);
  assert.match(
    await traceError(worker, "host3"),
    /cannot send a probe from host3: only managers can query other nodes$/,
  );
  for (const all of ["0.0.0.0", "::"])
    assert.match(
      await traceError(manager, "host1", all),
      /cannot trace to wildcard address \S+\. Specify an IP address/,
    );
  await hosts[2].powerOff();
  assert.match(
    await traceError(manager, "nobody"),
    /container nobody not found on any reachable node\. Could not query host3: (node is|no response) /,
  );
  assert.match(await traceError(manager, "host3"), /cannot send a probe from host3: (node is|no response) /);
});

test("refuses a packet trace if the kernel can't load the trace rules", async () => {
  const { cluster, hosts, manager } = await threeHosts();
  hosts[0].facts.missing.set("nftables trace", unavailable("nftables trace"));
  await assert.rejects(cluster.during(manager.trace(TraceRequest.parse({ From: "host1", To: "host2" }))), {
    code: "FEATURE_MISSING",
    message: /Get nftables trace$/,
  });
});

test("cluster-wide diagnostics give one loss rate for each pair of nodes", async () => {
  const { cluster, hosts, manager, losses, findings } = await threeHosts();
  const idOf = ({ node }: MemoryHost) => node.records.own?.id ?? assert.fail();
  const loss = (to: MemoryHost, percent: number): Loss => ({
    from: idOf(hosts[0]),
    to: idOf(to),
    channel: "tunnel",
    isDirected: false,
    percent,
  });
  losses.push(loss(hosts[1], 30));
  findings.push(...lossFindings(hosts[0].node.records, [loss(hosts[1], 24), loss(hosts[2], 10)]));
  const items = (await cluster.during(manager.clusterDoctor())).flatMap(({ Items }) => Items);
  assert.deepEqual(new Set(items.flatMap(({ Args }) => Args.percent ?? [])), new Set([30, 10]));
});

test("a trace that no client reaches says which nodes were watched, and ends their watches", async () => {
  const { cluster, hosts, manager, worker } = await threeHosts();
  const watching = new Set<string>();
  for (const { node, name } of hosts)
    node.nodeRpc.handle(watchInboundRpc, async (_watch, signal, send) => {
      const published = name === "host2" ? [{ owner: "web", protocol: "udp", port: 80 }] : [];
      watching.add(name);
      await send({ published, attempts: [] });
      await once(signal, "abort");
      watching.delete(name);
      return [];
    });
  const traceOn = async (explain: HostExplain) => {
    const progress = explain.traceInbound(
      InboundTraceRequest.parse({ Port: 8080 }),
      new AbortController().signal,
    );
    const [first, last] = await cluster.during(collectAll(progress));
    return `${first?.Watching?.toSorted()}: ${last?.Trace?.Verdict} ${last?.Trace?.Advice}`;
  };
  assert.match(
    await traceOn(manager),
    /^host1,host2,host3: Nothing from outside reached port 8080\/tcp on any node/,
  );
  assert.match(
    await traceOn(worker),
    /^host2: .* on host2 within 60s. Could not watch host\d, host\d: only a manager/,
  );
  await cluster.time.run(1000);
  assert.deepEqual([...watching], []);
  await hosts[2].powerOff();
  assert.match(
    await traceOn(manager),
    /on host1, host2 within 60s. Could not watch host3: .*\n.* as 8080\/udp by web on host2/,
  );
});
