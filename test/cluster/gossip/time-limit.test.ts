// Each item in these messages takes 150 ms to process, as if it changed thousands of entries, so only three
// are handled before the per-message time limit.
import assert from "node:assert/strict";
import { test } from "node:test";
import { lanProfile, Membership } from "../../../src/cluster/gossip/index.ts";
import { encodeMessage } from "../../../src/cluster/gossip/networkdb/wire/codec.ts";
import {
  bodyOf,
  encodeAlive,
  encodeCompound,
  encodePushPull,
  wrapPacket,
  wrapStreamMessage,
} from "../../../src/cluster/gossip/wire/index.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { bytes, clusterOf, seen } from "./networkdb/cluster-fixture.ts";
import { MemoryNetwork } from "./simulation/memory-network.ts";
import { seededRandom } from "./simulation/seeded-random.ts";
import { VirtualTime } from "./simulation/virtual-time.ts";

/** Returns a function that advances the clock by 150 ms without firing timers. */
function slowStep(time: VirtualTime): () => void {
  const monotonic = time.monotonic.bind(time);
  let lost = 0;
  time.monotonic = () => monotonic() + lost;
  return () => {
    lost += 150;
  };
}

const at = (host: number) => ({ address: parseAddress(`192.0.2.${host}`), port: 7946 });
const members = Array.from({ length: 10 }, (_, i) => ({
  node: `n${i}`,
  address: Buffer.of(10, 0, 0, i + 1),
  port: 7946,
  meta: Buffer.of(),
  incarnation: 1,
  state: 0,
  versions: Uint8Array.of(1, 5, 2, 0, 0, 0),
}));

for (const medium of ["packet", "stream"] as const)
  test(`stops processing membership updates from a ${medium} after the time limit`, async () => {
    const time = new VirtualTime();
    const random = seededRandom(1);
    const network = new MemoryNetwork(time, random, { delay: [1, 1] });
    const work = slowStep(time);
    const handled: string[] = [];
    const refuseAlive = ({ name }: { readonly name: string }) => {
      handled.push(name);
      work();
      return "the test only counts";
    };
    const environment = { timers: time, random, log: { warn: () => {}, info: () => {} } };
    const transport = network.transport(at(1));
    new Membership({
      name: "own",
      transport,
      environment,
      profile: lanProfile,
      hooks: { refuseAlive },
    }).start();
    const sender = network.transport(at(2));
    sender.start({ packet: () => {}, stream: () => {} });
    const pushPull = encodePushPull({ join: false, nodes: members, userState: Buffer.of() });
    if (medium === "packet")
      sender.send(at(1), wrapPacket(undefined, bodyOf(encodeCompound(members.map(encodeAlive))), false));
    else
      sender.dial(at(1), {
        opened: (stream) => {
          stream.listen({ data: () => {}, closed: () => {} });
          stream.write(wrapStreamMessage(undefined, pushPull));
        },
        failed: assert.fail,
      });
    await time.run(50);
    assert.deepEqual(handled, ["n0", "n1", "n2"]);
  });

test("stops processing key-value updates from a gossip message after 400 ms", async () => {
  const cluster = await clusterOf(2);
  const database = cluster.db("a");
  database.watch({}, slowStep(cluster.time));
  const entry = { network: "n1", table: "t", node: "b", time: 5, value: bytes("x"), residualSeconds: 0 };
  const parts = members.map(({ node: key }) =>
    encodeMessage({ kind: "table", change: "create", key, ...entry }),
  );
  assert.throws(() => database.received(encodeMessage({ kind: "compound", parts })), /more than 400 ms/);
  assert.deepEqual(Object.keys(seen(database)), ["n0", "n1", "n2"]);
});
