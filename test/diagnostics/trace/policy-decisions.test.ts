import assert from "node:assert/strict";
import { test } from "node:test";
import { decisionsOf, nameDenial } from "../../../src/diagnostics/trace/node/policy-decisions.ts";
import type { TraceEvent } from "../../../src/diagnostics/trace/protocol/evidence.ts";
import { evaluateTrace } from "../../../src/diagnostics/trace/verdict/verdict.ts";
import { dbPolicy, policyFixture } from "../../policy/policy-fixture.ts";
import { recordingOf } from "./recordings.ts";

test("a packet trace reports which network policy allowed or denied the packet", async () => {
  const { fixture, apply, address, sandboxes } = await policyFixture();
  await apply([
    dbPolicy,
    { name: "out", network: "front", select: { container: "web" }, egress: [] },
    { name: "trial", network: "front", select: { container: "api" }, egress: [], mode: "audit" },
  ]);
  const decisions = (host: number, from: string, to: string) => {
    const seen: TraceEvent = {
      probe: 0,
      direction: "forward",
      layer: "inner",
      level: "ip",
      hook: "forward",
      edge: "start",
      source: address(from),
      destination: address(to),
      destinationPort: 5432,
      length: 60,
      rules: [],
    };
    return decisionsOf(fixture.host(host), { protocol: "tcp", probes: [{ address: address(to), tag: 1 }] }, [
      seen,
    ]);
  };
  assert.deepEqual(
    [decisions(1, "api", "db")[0]?.passed, decisions(2, "api", "db")[0]?.passed],
    [["egress denied by trial (audit mode, not enforced)"], ["ingress allowed by db, rule 1"]],
  );
  assert.deepEqual(decisions(2, "db", "api"), []);
  assert.deepEqual(decisions(1, "web", "db")[0]?.denial, {
    ...{ client: "web", server: "db", reason: "egress denied by out, and ingress denied by db" },
    advice: [
      "To allow it, add this egress rule to policy out: - { to: [{ container: db }], ports: [5432] }",
      "To allow it, add this ingress rule to policy db: - { from: [{ container: web }], ports: [5432] }",
    ],
  });
  assert.match(
    String(decisions(2, "203.0.113.1", "db")[0]?.denial?.advice),
    /from: \[\{ cidr: 203.0.113.1 \}\]/,
  );
  await apply([{ name: "all", network: "front", select: {}, ingress: [] }]);
  assert.deepEqual(
    [decisions(2, "203.0.113.1", "db"), decisions(2, "db", "web")].flatMap(([one]) => one?.denial?.advice),
    [
      "To allow it, add this ingress rule to policy db: - { from: [{ cidr: 203.0.113.1 }], ports: [5432] }",
      "To allow it, apply this policy: { name: web-ingress, network: front, select: { container: web }, ingress: [{ from: [{ container: db }], ports: [5432] }] }",
    ],
  );
  const lookUp = (name: "web" | "api") =>
    nameDenial(fixture.host(1), sandboxes[name], "a.org", { protocol: "udp", port: 443 })?.advice;
  assert.deepEqual(
    [lookUp("api"), lookUp("web")],
    [
      undefined,
      ["To allow it, add this egress rule to policy out: - { to: [{ dns: a.org }], ports: [443/udp] }"],
    ],
  );
});

test("a packet trace names a denying network policy as the cause of the failure", () => {
  const denial = { client: "c", server: "db", reason: "egress denied by out", advice: ["Allow it."] };
  const traceWith = (name: string, chain: string) => {
    const evidence = JSON.parse(JSON.stringify(recordingOf(name)), (key, value) =>
      key === "rules"
        ? value.map((rule: object) => ({ ...rule, table: "inet weft", chain: `policy/${chain}` }))
        : value,
    );
    evidence.nodes[0].report.decisions = [{ probe: 0, passed: ["ingress allowed by db, rule 1"], denial }];
    return evaluateTrace(evidence, false);
  };
  const { Cause, Verdict, Advice } = traceWith("third-party firewall with a drop policy", "refuse4");
  assert.deepEqual(
    [Cause, Verdict, Advice],
    ["policy", "c is not allowed to connect to db: egress denied by out.", "Allow it."],
  );
  assert.match(
    traceWith("third-party firewall with a drop policy", "unusual4").Advice,
    /docs.internals.policy.md/,
  );
  assert.equal(traceWith("c 198.18.0.254:7777", "").Hops.filter(({ Step }) => Step === "policy").length, 1);
});
