import assert from "node:assert/strict";
import { test } from "node:test";
import { withKnownEnds } from "../../../../src/cli/ui/watch/flow-ends.ts";
import { sampleFlow, sampleNetwork, sampleNode } from "../../../api/fake-service.ts";
import { sampleCluster } from "../sample-cluster.ts";

test("classifies node and overlay addresses as internal at either end of a flow", () => {
  for (const [Address, Network, known] of [
    ["192.0.2.3", "shop_back", { Kind: "node", Name: "node3" }],
    ["172.18.0.9", "shop_back", { Kind: "container", Network: "shop_back" }],
    ["172.18.0.9", "other", {}],
    ["198.51.100.1", "shop_back", {}],
    ["2001:db8::1", "shop_back", {}],
    ["", "shop_back", {}],
  ] as const)
    for (const side of ["From", "To"]) {
      const [inside, outside] = [
        { ...sampleFlow.To, Address: "172.18.0.2", Network },
        { Kind: "external", Name: Address, Address },
      ];
      const flow = { ...sampleFlow, From: inside, To: inside, [side]: outside };
      assert.deepEqual(withKnownEnds(flow, sampleCluster()), { ...flow, [side]: { ...outside, ...known } });
    }
});

test("attributes traffic sent to a node's data path IP address to that node", () => {
  const records = {
    ...sampleCluster(),
    nodes: [sampleNode, { ...sampleNode, UniqueName: "east.1f1f1f1f1f1f", DataAddress: "10.9.0.2" }],
    networks: [{ ...sampleNetwork, Name: "app", Driver: "macvlan" }],
  };
  for (const [Kind, Address, known] of [
    ["external", "10.9.0.2", { Kind: "node", Name: "east.1f1f1f1f1f1f" }],
    ["container", "10.9.0.2", {}],
    ["external", "172.18.0.9", {}],
  ] as const) {
    const To = { Kind, Name: "db", Address };
    assert.deepEqual(withKnownEnds({ ...sampleFlow, To }, records), {
      ...sampleFlow,
      To: { ...To, ...known },
    });
  }
});
