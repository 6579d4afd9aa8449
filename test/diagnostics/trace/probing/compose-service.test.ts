import assert from "node:assert/strict";
import { test } from "node:test";
import { pickComposeContainer } from "../../../../src/diagnostics/trace/probing/compose-service.ts";

const shop = { hostname: "one", project: "shop" };
const pick = (...all: { hostname: string; project?: string }[]) =>
  pickComposeContainer("db", all, ({ hostname }) => `db-1@${hostname}`);

test("picks a replica of the only project with the service", () => {
  assert.equal(pick({ hostname: "two" }, shop, { ...shop }), shop);
  assert.equal(pick({ hostname: "two" }), undefined);
});

test("rejects a service that several projects have", () => {
  assert.throws(() => pick(shop, { ...shop, project: "blog" }), { code: "AMBIGUOUS_ID" });
  assert.throws(() => pick(shop, { ...shop, hostname: "two" }), /db-1@one \(shop on one\) or db-1@two/);
});
