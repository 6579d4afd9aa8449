import assert from "node:assert/strict";
import { test } from "node:test";
import { listGaps } from "../../../../src/network/cnm/policies/gaps.ts";
import { onGwBridge, RecordFixture } from "./record-fixture.ts";

test("reports policy enforcement gaps, except on a network that is being deleted", () => {
  const fixture = new RecordFixture();
  fixture.network("app", { options: { parent: "eth1" } });
  fixture.network("open");
  fixture.setPolicy("app");
  fixture.container("db", { app: "10.1.0.2", open: "10.2.0.2" }, onGwBridge("169.254.64.2"));
  fixture.container("web", { app: "10.1.0.3" }, onGwBridge("169.254.64.3"));
  fixture.container(
    "vpn",
    { app: "10.1.0.4" },
    { labels: { given: { "weft.allowed-addresses": "192.168.0.1" }, ofImage: {} } },
  );
  const gaps = () => listGaps(fixture.context, fixture.policiesOf).map(({ text }) => text.split(",")[0]);
  assert.deepEqual(gaps(), [
    "the other machines on eth1 can send under a container's address",
    "db is also on network open",
    "web can look up any name by Docker's own resolver",
    "vpn may use 192.168.0.1/32 by its label weft.allowed-addresses",
  ]);
  fixture.facts.sysctls.clear();
  assert.deepEqual(gaps(), ["the kernel has not loaded br_netfilter"]);
  fixture.tables.networks.set({ ...fixture.tables.findNetwork("app"), state: "deleting" });
  assert.deepEqual(gaps(), []);
});
