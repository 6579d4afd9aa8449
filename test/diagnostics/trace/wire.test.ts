// The recorded traces come from a kernel without ESP, so these tests simulate encryption by editing a trace
// in which a VXLAN packet is lost between two nodes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import type { NetnsReport, TraceEvent } from "../../../src/diagnostics/trace/protocol/evidence.ts";
import { evaluateTrace } from "../../../src/diagnostics/trace/verdict/verdict.ts";
import { recordingOf } from "./recordings.ts";

const [one, two, three] = [
  parseAddress("198.18.0.1"),
  parseAddress("198.18.0.2"),
  parseAddress("198.18.0.3"),
];
const drop = { table: "inet own", chain: "c", handle: 1, verdict: "drop", text: "esp drop" } as const;
const esp = (fields: Partial<TraceEvent>): TraceEvent => ({
  ...{ direction: "forward", layer: "esp", level: "ip", hook: "input", edge: "start" },
  ...{ source: one, destination: two, length: 100, rules: [], ...fields },
});

const changes: readonly (readonly [sender: Partial<NetnsReport>, receiver: Partial<NetnsReport>, RegExp])[] =
  [
    [{}, {}, /^underlay: ESP traffic from node1 does not reach node2/],
    [
      { traceEvents: [esp({ hook: "output", rules: [drop] })] },
      {},
      /^firewall: node1 blocks outbound ESP to node2/,
    ],
    [{}, { traceEvents: [esp({ rules: [drop] })] }, /^firewall: node2 blocks inbound ESP from node1/],
    [{}, { traceEvents: [esp({ source: three, rules: [drop] })] }, /^underlay: /],
    [{ traceEvents: [esp({ destination: three, rules: [drop] })] }, {}, /^underlay: /],
    [{}, { traceEvents: [esp({})] }, /^not-seen: ESP traffic from node1 is reaching node2, but/],
    [
      { counters: ["no IPsec state"] },
      {},
      /^no-route: .* node1 is missing the IPsec state or policy for node2/,
    ],
    [
      {},
      { counters: ["no IPsec state"] },
      /^no-route: .* node2 is missing the IPsec state or policy for node1/,
    ],
  ];

for (const [at, [sender, receiver, expected]] of changes.entries())
  test(`diagnoses packet loss on an encrypted network, case ${at + 1}: ${expected.source}`, () => {
    const evidence = recordingOf("underlay drops tunnel traffic");
    for (const [node, { traceEvents = [], counters = [] }] of [sender, receiver].entries()) {
      const host = evidence.nodes[node]?.report?.namespaces[0] ?? assert.fail();
      for (const link of host.links) link.isEncrypted = link.vni !== undefined;
      host.traceEvents.push(...traceEvents);
      host.counters.push(...counters);
    }
    const { Cause, Verdict } = evaluateTrace(evidence, false);
    assert.match(`${Cause}: ${Verdict}`, expected);
  });

test("a packet trace explains why it has no data from the remote node", () => {
  const evidence = recordingOf("underlay drops tunnel traffic");
  const drift = Object.fromEntries(evidence.nodes.map(({ id }) => [id, []]));
  for (const [failure, needsManager, advice] of [
    ["it is down", false, /^Run `weft status` to check the health of node2/],
    ["only a manager can ask it", true, /^Run the same trace on a manager/],
  ] as const) {
    const nodes = evidence.nodes.map((node, at) =>
      at === 0 ? node : { ...node, report: undefined, failure, needsManager },
    );
    const { Verdict, Advice, OtherFindings } = evaluateTrace({ ...evidence, nodes, drift }, false);
    assert.ok(Verdict.endsWith(`to node2, where it could not be traced: ${failure}.`), Verdict);
    assert.match(Advice, advice);
    assert.deepEqual(OtherFindings, []);
  }
});

test("notes that UDP servers may not reply when a UDP probe times out", () => {
  const evidence = recordingOf("unresponsive external host");
  for (const [protocol, errno, isHinted] of [
    ["udp", undefined, true],
    ["udp", "EHOSTUNREACH", false],
    ["tcp", undefined, false],
  ] as const) {
    const outcome = { result: errno === undefined ? "silent" : "error", errno } as const;
    assert.equal(
      evaluateTrace({ ...evidence, protocol, outcome }, false).Advice.includes("UDP servers"),
      isHinted,
    );
  }
});

test("a packet trace shows whether WireGuard traffic is direct or relayed", () => {
  const rows = [
    [
      { isUp: false },
      /4789, over WireGuard \(direct\)$/m,
      /from node1 to node2\. Health probes between the nodes are also failing/,
      /UDP port/,
    ],
    [
      { isUp: true, relay: "node3" },
      /over WireGuard via relay node3$/m,
      /via relay node3\. Health probes between the nodes are succeeding/,
      /forwarding rules on node3/,
    ],
  ] as const;
  for (const [wireguard, hop, verdict, advice] of rows) {
    const evidence = recordingOf("underlay drops tunnel traffic");
    for (const owner of evidence.nodes[0]?.report?.owners ?? [])
      if (owner.address === two) owner.wireguard = wireguard;
    const { Hops, Verdict, Advice } = evaluateTrace(evidence, false);
    assert.match(Hops.map(({ Text }) => Text).join("\n"), hop);
    assert.match(Verdict, verdict);
    assert.match(Advice, advice);
  }
});

test("suggests hairpin NAT only if the cluster publishes the port that an external address ignores", () => {
  const evidence = recordingOf("unresponsive external host");
  assert.doesNotMatch(evaluateTrace(evidence, false).Advice, /hairpin/);
  Object.assign(evidence.nodes[0]?.report ?? assert.fail(), { meshService: "web" });
  assert.match(evaluateTrace(evidence, false).Advice, /may not support hairpin NAT/);
});
