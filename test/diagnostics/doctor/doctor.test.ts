import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../../src/diagnostics/index.ts";
import { FixedFacts, unavailable } from "../../linux/facts/fixed-facts.ts";

test("rates a missing kernel feature by what the host loses", async () => {
  const facts = new FixedFacts();
  facts.features = () => [
    unavailable("veth", "essential"),
    unavailable("vxlan", "major"),
    unavailable("ESP", "optional"),
  ];
  const findings = (await diagnose(facts)).filter(({ Code }) => Code === "kernel-feature");
  assert.deepEqual(
    findings.map(({ Level, Advice }) => `${Level}: ${Advice}`),
    ["problem: Get veth", "warning: Get vxlan", "note: Get ESP"],
  );
});

test("reports a check that fails and still runs the others", async () => {
  const facts = new FixedFacts();
  const healthy = await diagnose(facts);
  facts.features = () => assert.fail("no namespaces");
  const [failed, ...others] = await diagnose(facts);
  assert.deepEqual(
    [failed?.Check, failed?.Level, failed?.Found],
    ["kernel", "problem", "not checked: no namespaces"],
  );
  assert.deepEqual(others, healthy);
});
