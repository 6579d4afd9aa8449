// Runs whole traces against simulated nodes that replay recorded reports.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TraceRequest } from "../../../src/api/index.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { proxiesFor } from "../../../src/diagnostics/trace/node/client-settings.ts";
import type { NodeReport } from "../../../src/diagnostics/trace/protocol/evidence.ts";
import type * as rpcs from "../../../src/diagnostics/trace/protocol/rpcs.ts";
import { rank, render } from "../../../src/diagnostics/trace/report.ts";
import { traceConnection } from "../../../src/diagnostics/trace/trace.ts";
import { type Network, type Sent, simulate } from "./simulated-nodes.ts";
import { summaryOf } from "./trace-lab.ts";

async function traceIn(network: Network, request: object = {}) {
  const { deps, sent, legs, driftChecks } = simulate(network);
  const result = await traceConnection(deps, { node: deps.node.nodeRpc.own, container: "a" }, {
    To: "b",
    ...TraceRequest.parse({ From: "a", Port: 7777 }),
    ...request,
  } as rpcs.TargetRequest);
  const trace = render(rank([result]));
  return {
    ...trace,
    sent,
    legs,
    driftChecks: driftChecks(),
    summary: `${trace.Cause ?? "ok"} ${summaryOf(trace)}`,
  };
}

const blocked = "underlay drops tunnel traffic";
const inServer = (changes: object): Network => ({
  edit: ({ namespaces }) => Object.assign(namespaces[1] ?? {}, changes),
});

const cases: Readonly<Record<string, readonly [Network, RegExp]>> = {
  "a healthy path": [
    {},
    /^ok .* accepted .* None of 50 .* 1450-byte pings get through in both directions\.$/,
  ],
  "a blocked port": [{ loses: () => blocked }, /^underlay /],
  "partial loss that hits the first probe": [
    { loses: ({ count }) => count % 5 === 0 && blocked },
    /^packet-loss .*20 of 100 .*between node1 and node2/,
  ],
  "partial loss that spares the first probe": [
    { loses: ({ count }) => count % 5 === 1 && blocked },
    /^packet-loss .*20 of 100 /,
  ],
  "one lost probe": [{ loses: ({ count }) => count === 7 && blocked }, /^ok .* 1 of 100 /],
  "a rule that drops some probes": [
    { loses: ({ count }) => count % 4 === 1 && "receiver firewall drops tunnel traffic" },
    /^firewall .*25 of 100 /,
  ],
  "a path that drops only raw SYNs": [
    { loses: ({ kind, protocol }) => kind !== "connect" && protocol === "tcp" && blocked },
    /^ok .* loss was not measured/,
  ],
  "a path that breaks during the trace": [
    { loses: ({ count }) => count > 0 && "the receiver's tunnel is down" },
    /^drift /,
  ],
  "a path to a host that loses only pings": [
    {
      ...inServer({ traceEvents: [] }),
      loses: ({ count, protocol, kind }) =>
        protocol === "icmp" && kind === "sample" && count % 5 === 0 && blocked,
    },
    /^ok .* None of 50 probes/,
  ],
  "a rate limit": [
    { loses: ({ count, kind }) => count > 20 && kind === "sample" && "a firewall in the target" },
    /^ok .* cut off after 20\..* the rule/,
  ],
  "a filter for padded SYNs": [
    { loses: ({ size = 0, protocol }) => size > 128 && protocol === "tcp" && blocked },
    /^ok .* pings get through/,
  ],
  "one backend that closes immediately": [
    { tasks: 3, replies: ({ count }) => count === 1 && { result: "closed" } },
    /^not-accepting .* Other backends/,
  ],
  "backends that all close immediately": [
    { tasks: 3, replies: ({ kind }) => (kind === "connect" || kind === "hold") && { result: "closed" } },
    /^ok .* closed the connection/,
  ],
  "a black hole": [
    { loses: ({ size = 0 }) => size > 1300 && "underlay MTU too small" },
    /^mtu .* was 1300 bytes/,
  ],
  "a black hole that only the ping finds": [
    { loses: ({ size = 0, protocol }) => size > 1300 && protocol === "icmp" && "underlay MTU too small" },
    /^mtu /,
  ],
  "a server that ignores pings": [
    { loses: ({ protocol }) => protocol === "icmp" && blocked },
    /^ok .* Full-size replies were not tested/,
  ],
  "fragmented replies": [{ replies: () => ({ reply: "fragmented" }) }, /^ok .* only as fragments/],
  "a frozen server": [inServer({ unaccepted: [0] }), /^not-accepting /],
  "a server that can't be inspected": [
    inServer({ unaccepted: undefined }),
    /^ok (?!.*accepted).* could not be inspected/,
  ],
  "backends that no probe reached": [
    { tasks: 3 },
    /^ok .* 1 of 3 backends accepted .* 2 of 3 backends could not/,
  ],
  "the last of many backends": [
    { tasks: 20, loses: ({ count }) => count === 19 && "no listener" },
    /^no-listener /,
  ],
  "a stalled connection": [
    inServer({ symptoms: ["retransmitting", "unacknowledged"] }),
    /^other .* unacknowledged/,
  ],
  "a slow reader": [inServer({ symptoms: ["blocked"] }), /^ok .* not reading/],
  "a reset after the handshake": [
    { replies: () => ({ result: "reset" }) },
    /^not-accepting .* reset immediately/,
  ],
  "a dual-stack name whose IPv6 path is blocked": [
    { isDualStack: true, loses: ({ address }) => address.includes(":") && "only IPv6 is dropped" },
    /^firewall .* IPv4 works/,
  ],
  "a server that listens only on IPv4": [
    { isDualStack: true, loses: ({ address }) => address.includes(":") && "a listener for IPv4 only" },
    /^ok .* not on IPv6/,
  ],
};

for (const [name, [network, expected]] of Object.entries(cases))
  test(`diagnoses ${name}`, async () => {
    const { summary, sent } = await traceIn(network);
    assert.match(summary, expected);
    assert.ok(sent.every(({ request }) => request === undefined));
  });

test("checks for drift once, and only if the diagnosis depends on it", async () => {
  for (const [name, expected] of [
    ["no listener", 0],
    ["a firewall in the target", 0],
    [blocked, 0],
    ["the receiver's tunnel is down", 1],
  ] as const)
    assert.equal((await traceIn({ tasks: 3, loses: () => name })).driftChecks, expected, name);
});

test("sends no ping that a network policy would record as denied", async () => {
  const { sent, Unverified } = await traceIn({ edit: (report) => Object.assign(report, { decisions: [] }) });
  assert.ok(sent.every(({ protocol }) => protocol === "tcp"));
  assert.match(String(Unverified), /network policy/);
});

test("judges an HTTP request by its status and the phase that failed", async () => {
  for (const [http, reply, expected] of [
    [{ status: 200 }, undefined, /^ok .* HTTP 200 OK/],
    [{ status: 302 }, undefined, /^ok .* redirect was not followed/],
    [{ status: 404 }, undefined, /^http .* connection works/],
    [{ failure: { phase: "TLS", error: "expired" } }, undefined, /^tls .* expired/],
    [{ status: 200, failure: { phase: "Body" } }, undefined, /^http .* timed out/],
    [{ status: 200, failure: { phase: "Body" } }, "fragmented", /^mtu /],
  ] as const) {
    const replies = ({ request }: Sent) =>
      request ? { http: { timings: { Connect: 2 }, bodyBytes: 0, ...http } } : { reply };
    const { summary, Timings } = await traceIn({ replies }, { Http: { Path: "/", TLS: false } });
    assert.match(summary, expected);
    assert.deepEqual(Timings, { DNS: 1, Connect: 2 });
  }
});

test("reports a proxy variable that applies to the target, without its credentials", async () => {
  const http = { Http: { Path: "/", TLS: false } };
  for (const [environment, request, expected] of [
    [{ http_proxy: "http://me:hunter/2@squid:3128/" }, http, / to squid:3128 instead/],
    [{ http_proxy: "http://squid:3128:me:hunter2" }, http, / to squid:3128 instead/],
    [{ HTTP_PROXY: "squid:3128", no_proxy: "db,web" }, {}, /^ok .* only the direct connection/],
    [{ http_proxy: "squid:3128", NO_PROXY: "localhost, b" }, {}, /^ok (?!.*proxy)/],
    [{ http_proxy: "squid:3128", no_proxy: "*" }, {}, /^ok (?!.*proxy)/],
    [{ https_proxy: "squid:3128" }, http, /^(?!.*proxy)/],
  ] as const) {
    const proxies = proxiesFor(new Map(Object.entries(environment)), "b", 7777);
    assert.match((await traceIn({ proxies }, request)).summary, expected);
  }
});

test("sends few enough SYNs to a host to stay below a connection limit", async () => {
  const { sent, summary } = await traceIn(inServer({ traceEvents: [] }));
  assert.equal(sent.filter(({ protocol }) => protocol === "tcp").length, 2);
  assert.match(summary, /^ok .* None of 50 pings/);
});

test("probes a proxy's backend only from the node that reported the proxy", async () => {
  // The server's node claims that the probe ended at a proxy on its host.
  const edit = (report: NodeReport) => {
    const [host = assert.fail(), container = assert.fail()] = report.namespaces;
    const traceEvents = [...host.traceEvents, ...container.traceEvents];
    report.namespaces = [{ ...container, container: "", traceEvents }];
    report.proxyTarget = { address: parseAddress("127.0.0.1"), port: 22 };
  };
  assert.deepEqual((await traceIn({ edit })).legs, ["node1 to b", "node2 to 127.0.0.1"]);
});
