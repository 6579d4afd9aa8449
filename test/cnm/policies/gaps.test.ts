import assert from "node:assert/strict";
import { test } from "node:test";
import { listGaps } from "../../../src/cnm/policies/gaps.ts";
import { docked, RecordScene } from "./record-scene.ts";

test("reports policy enforcement gaps, except on a network that is being deleted", () => {
  const scene = new RecordScene();
  scene.network("app", { options: { parent: "eth1" } });
  scene.network("open");
  scene.close("app");
  scene.container("db", { app: "10.1.0.2", open: "10.2.0.2" }, docked("169.254.64.2"));
  scene.container("web", { app: "10.1.0.3" }, docked("169.254.64.3"));
  scene.container(
    "vpn",
    { app: "10.1.0.4" },
    { labels: { given: { "weft.allowed-addresses": "192.168.0.1" }, ofImage: {} } },
  );
  const gaps = () => listGaps(scene.context, scene.policiesOf).map(({ text }) => text.split(",")[0]);
  assert.deepEqual(gaps(), [
    "the other machines on eth1 can send under a container's address",
    "db is also on network open",
    "web can look up any name by Docker's own resolver",
    "vpn may use 192.168.0.1/32 by its label weft.allowed-addresses",
  ]);
  scene.facts.sysctls.clear();
  assert.deepEqual(gaps(), ["the kernel has not loaded br_netfilter"]);
  scene.tables.networks.set({ ...scene.tables.findNetwork("app"), state: "deleting" });
  assert.deepEqual(gaps(), []);
});
