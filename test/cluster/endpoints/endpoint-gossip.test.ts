import assert from "node:assert/strict";
import { test } from "node:test";
import { EndpointGossip } from "../../../src/cluster/endpoints/endpoint-gossip.ts";
import { addressOf, GossipCluster, idOf, network } from "../gossip/gossip-cluster.ts";

const epoch = "e".repeat(28);
const web = { id: idOf(10), network, names: ["web"], addresses: [addressOf(10)] };

function twoNodes() {
  const cluster = new GossipCluster(2);
  const invalid: string[] = [];
  const start = (number: number) => {
    const gossip = new EndpointGossip({
      ...cluster.initOf(number),
      vtep: addressOf(number),
      epoch: () => epoch,
      onInvalid: (_node, why) => invalid.push(why),
    });
    void gossip.joinNetwork(network);
    gossip.start();
    return gossip;
  };
  const [sender, receiver] = [start(0), start(1)];
  const received = () => cluster.time.run(2000).then(() => receiver.endpoints(network, idOf(0)));
  return { sender, received, invalid };
}

test("publishes and withdraws an endpoint", async () => {
  const { sender, received } = twoNodes();
  sender.publish(web);
  assert.deepEqual(await received(), [{ ...web, node: idOf(0), vtep: addressOf(0), epoch }]);
  sender.retract(web);
  assert.deepEqual(await received(), []);
});

test("reports an invalid endpoint from a peer only once", async () => {
  const { sender, received, invalid } = twoNodes();
  sender.publish({ ...web, id: idOf(11), names: [""] });
  assert.deepEqual(await received(), []);
  sender.publish(web);
  assert.deepEqual([(await received())?.length, invalid], [1, ["field names is invalid or too long"]]);
});
