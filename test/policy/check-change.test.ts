import assert from "node:assert/strict";
import { test } from "node:test";
import { digestsOf, type Policy } from "../../src/network/policy-rules/index.ts";
import { checkChange, checkPolicySupport } from "../../src/policy/check-change.ts";
import type { PolicySurvey } from "../../src/policy/survey.ts";

const db: Policy = { name: "db", network: "app", select: { container: "db" }, ingress: [] };
const survey: PolicySurvey = {
  containers: [{ network: "app", name: "db", addresses: [], labels: digestsOf({ container: "db" }) }],
  obstacles: [{ network: "wire", text: "no policy holds" }],
  ...{ warnings: [], cut: [], unreachable: [] },
};

test("validates a policy change only against the networks it affects", () => {
  const moved = { ...db, network: "other", tests: [{ from: {}, expect: "deny" as const }] };
  const open = { ...db, name: "open", ingress: [{}] };
  const warnings = (more: Partial<PolicySurvey>) =>
    checkChange([db, open], { put: [moved], remove: [] }, { ...survey, ...more }).FieldWarnings;
  const move = { Policy: "db", Path: "network", Message: "this policy no longer applies to network app" };
  assert.deepEqual(warnings({}), [
    move,
    {
      Policy: "db",
      Path: "select",
      Message: "no container on network other currently matches { container: db }",
    },
  ]);
  assert.deepEqual(warnings({ unreachable: [{ Node: "west", Reason: "it is down" }] }), [move]);
  assert.deepEqual(checkChange([db], { put: [moved], remove: [] }, survey).Changes, [
    { Name: "db", Action: "updated" },
  ]);
  assert.throws(() => checkChange([], { put: [db, db], remove: [] }, survey), /duplicate policy name/);
});

test("rejects a policy on an overlay network that has the lan driver option", () => {
  const put = [{ name: "db", network: "app", select: {} }];
  const check = (driver: string, lan: string) =>
    checkPolicySupport(put, [{ name: "app", driver, options: { lan } }]);
  assert.throws(
    () => check("overlay", ""),
    /policy db: network: policies are not supported on networks with the lan option/,
  );
  check("overlay", "false");
  check("plugin", "");
});
