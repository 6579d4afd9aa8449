import assert from "node:assert/strict";
import { test } from "node:test";
import { listGaps } from "../../../../src/network/cnm/policies/gaps.ts";
import { onGwBridge, RecordFixture } from "./record-fixture.ts";

test("reports configurations that let traffic bypass a network policy", () => {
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
  const gaps = () =>
    listGaps(fixture.context, fixture.policiesOf).map(
      ({ text }) => text.split(/, (?:where|which sends|but) /)[0],
    );
  assert.deepEqual(gaps(), [
    "other machines on eth1 can spoof container addresses",
    "db is also on network open",
    "web can resolve any name through Docker's embedded DNS server",
    "vpn can use 192.168.0.1/32 through its weft.allowed-addresses label",
  ]);
  fixture.facts.sysctls.clear();
  assert.deepEqual(gaps(), [
    "the br_netfilter kernel module, which is required to filter bridge traffic, is not loaded",
  ]);
  fixture.tables.networks.set({ ...fixture.tables.findNetwork("app"), state: "deleting" });
  assert.deepEqual(gaps(), []);
});
