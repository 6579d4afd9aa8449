import assert from "node:assert/strict";
import { test } from "node:test";
import { listRefusals } from "../../../src/cnm/policies/connections.ts";
import { hearLookup, reopenAddresses } from "../../../src/cnm/policies/lookups.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { refusalSeconds } from "../../../src/policy/index.ts";
import { idOf, RecordScene } from "./record-scene.ts";

test("caps and expires denied lookups, and counts overflow from external hosts separately", async () => {
  const scene = new RecordScene();
  const { context, facts } = scene;
  scene.network("app");
  const { id } = scene.container("db", { app: "10.1.0.2" });
  const refuse = (name: string, sandbox = id) =>
    hearLookup(context, { sandbox, name, addresses: undefined, lost: 0 });
  await refuse("a.org");
  scene.now = 5;
  await refuse("a.org");
  await refuse("a.org", idOf("gone"));
  assert.deepEqual(listRefusals(context), {
    refused: [{ of: "name", sandbox: id, name: "a.org", count: 2, first: 0 }],
    lost: new Map(),
  });
  for (let number = 0; number < 202; number++) await refuse(`${number}.org`);
  facts.elements.set(
    "outerLost4",
    [2, 3].map((packets) => ({ key: [`10.1.0.${packets}`], packets })),
  );
  assert.deepEqual(
    [listRefusals(context).refused.length, ...listRefusals(context).lost],
    [200, ["outside", 5], [id, 3]],
  );
  for (const name of ["2.org", "new.org"]) await refuse(name);
  assert.deepEqual([...(context.policyState.lookups.get(id)?.refused.keys() ?? [])].slice(0, 1), ["4.org"]);
  scene.now += refusalSeconds * 1000;
  assert.deepEqual(
    [listRefusals(context).refused, context.policyState.lookups.get(id)?.refused.size],
    [[], 0],
  );
});

test("deduplicates the names for an address and allows it again when the rules change", async () => {
  const scene = new RecordScene();
  const { context, effects } = scene;
  const network = scene.network("app");
  const { id } = scene.container("db", { app: "10.1.0.2" });
  const address = parseAddress("203.0.113.1");
  for (const name of ["a.org", "b.org", "b.org"])
    await hearLookup(context, { sandbox: id, name, addresses: [address], lost: 0 });
  await reopenAddresses(context);
  assert.deepEqual(
    [context.policyState.lookups.get(id)?.names.get(address), effects.length],
    [["b.org", "a.org"], 0],
  );
  const plan = { parts: new Map(), nameGrants: () => [{ group: 7, patterns: ["a.org"] }] };
  context.policyState.planned = {
    revision: 0,
    wanted: new Map(),
    byNetwork: new Map([[network.id, plan]]),
    stays: new Map(),
  };
  await reopenAddresses(context);
  assert.deepEqual(
    effects.flatMap((one) =>
      one.effect === "renew-elements" ? one.renewed.map(({ element }) => element.key) : [],
    ),
    [[7, address, "10.1.0.2"]],
  );
});
