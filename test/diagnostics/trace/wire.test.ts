// The recordings come from a kernel without ESP, so these tests modify a recording in which the tunnel packet
// is lost between two nodes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import type { NetnsReport, TraceEvent } from "../../../src/diagnostics/trace/evidence.ts";
import { evaluateTrace } from "../../../src/diagnostics/trace/verdict/verdict.ts";
import { recordingOf } from "./recordings.ts";

const [one, two, three] = [
  parseAddress("198.18.0.1"),
  parseAddress("198.18.0.2"),
  parseAddress("198.18.0.3"),
];
const drop = { table: "inet own", chain: "c", handle: 1, verdict: "drop", text: "esp drop" } as const;
const esp = (fields: Partial<TraceEvent>): TraceEvent => ({
  ...{ direction: "there", layer: "esp", level: "ip", hook: "input", edge: "start" },
  ...{ source: one, destination: two, length: 100, rules: [], ...fields },
});

const changes: readonly (readonly [sender: Partial<NetnsReport>, receiver: Partial<NetnsReport>, RegExp])[] =
  [
    [{}, {}, /^underlay: ESP from node1 does not reach node2/],
    [
      { traceEvents: [esp({ hook: "output", rules: [drop] })] },
      {},
      /^firewall: node1 does not let ESP out to node2/,
    ],
    [{}, { traceEvents: [esp({ rules: [drop] })] }, /^firewall: node2 does not accept ESP from node1/],
    [{}, { traceEvents: [esp({ source: three, rules: [drop] })] }, /^underlay: /],
    [{ traceEvents: [esp({ destination: three, rules: [drop] })] }, {}, /^underlay: /],
    [{}, { traceEvents: [esp({})] }, /^not-seen: ESP from node1 arrives at node2, but/],
    [
      { counters: ["no IPsec state"] },
      {},
      /^missing-ipsec: .* node1 lacks the IPsec state or policy for node2/,
    ],
    [
      {},
      { counters: ["no IPsec state"] },
      /^missing-ipsec: .* node2 lacks the IPsec state or policy for node1/,
    ],
  ];

for (const [at, [sender, receiver, expected]] of changes.entries())
  test(`diagnoses packet loss on an encrypted network, case ${at + 1}: ${expected.source}`, () => {
    const evidence = recordingOf("the underlay drops the tunnel");
    for (const [node, { traceEvents = [], counters = [] }] of [sender, receiver].entries()) {
      const host = evidence.nodes[node]?.report?.namespaces[0] ?? assert.fail();
      for (const link of host.links) link.isEncrypted = link.vni !== undefined;
      host.traceEvents.push(...traceEvents);
      host.counters.push(...counters);
    }
    const { Cause, Verdict } = evaluateTrace(evidence, false);
    assert.match(`${Cause}: ${Verdict}`, expected);
  });

test("the verdict explains why the remote node's report is missing", () => {
  const evidence = recordingOf("the underlay drops the tunnel");
  for (const [failure, needsManager, advice] of [
    ["it is down", false, /^`weft status` says how node2 is/],
    ["only a manager can ask it", true, /^Run the same trace on a manager/],
  ] as const) {
    const nodes = evidence.nodes.map((node, at) =>
      at === 0 ? node : { ...node, report: undefined, failure, needsManager },
    );
    const { Verdict, Advice, OtherFindings } = evaluateTrace({ ...evidence, nodes }, false);
    assert.ok(Verdict.endsWith(`to node2, and what became of it there was not seen: ${failure}.`), Verdict);
    assert.match(Advice, advice);
    assert.deepEqual(OtherFindings, []);
  }
});

test("hints that the server may be silent only for an unanswered UDP probe", () => {
  const evidence = recordingOf("a silent machine outside");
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

test("a trace reports the WireGuard path and whether the nodes' path probes get through", () => {
  const rows = [
    [
      { isUp: false },
      /4789, directly by WireGuard$/m,
      /from node1 to node2\. The nodes' own probes find no way either/,
      /UDP port/,
    ],
    [
      { isUp: true, relay: "node3" },
      /by WireGuard and the relay node3$/m,
      /by the relay node3\. The nodes' own probes pass/,
      /forwarded packets on node3/,
    ],
  ] as const;
  for (const [wireguard, hop, verdict, advice] of rows) {
    const evidence = recordingOf("the underlay drops the tunnel");
    for (const owner of evidence.nodes[0]?.report?.owners ?? [])
      if (owner.address === two) owner.wireguard = wireguard;
    const { Hops, Verdict, Advice } = evaluateTrace(evidence, false);
    assert.match(Hops.map(({ Text }) => Text).join("\n"), hop);
    assert.match(Verdict, verdict);
    assert.match(Advice, advice);
  }
});
