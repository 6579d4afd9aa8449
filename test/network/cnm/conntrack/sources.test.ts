import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import { findOffenders, listSources } from "../../../../src/network/cnm/conntrack/sources.ts";
import { RecordFixture } from "../policies/record-fixture.ts";

test("identifies which container or network has too many connections", () => {
  const fixture = new RecordFixture();
  for (const name of ["app", "lan"]) fixture.network(name);
  fixture.facts.underlayPorts = (bridge) => (bridge === "br-lan" ? ["eth0"] : []);
  fixture.container("web", { app: "10.1.0.2", lan: "10.2.0.2" });
  const offenders = (...clients: readonly string[]) =>
    findOffenders(listSources(fixture.context), clients.map(parseAddress), 1).map(({ name }) => name);

  assert.deepEqual(offenders("10.1.0.2", "203.0.113.1", "203.0.113.1"), []);
  assert.deepEqual(offenders("10.1.0.2", "10.2.0.2", "10.1.0.3"), ["container web"]);
  assert.deepEqual(offenders("10.1.0.2", "10.1.0.3"), ["network app"]);
  assert.deepEqual(offenders("10.2.0.7", "10.2.0.8"), []);
});
