import assert from "node:assert/strict";
import { test } from "node:test";
import { Keyring } from "../../../../src/cluster/gossip/index.ts";
import type { Stream } from "../../../../src/cluster/gossip/transport/index.ts";
import { encodeStreamUserMessage, wrapStreamMessage } from "../../../../src/cluster/gossip/wire/index.ts";
import { parseAddress } from "../../../../src/core/index.ts";
import { TestCluster, type TestNode } from "../cluster-fixture.ts";

const keyring = new Keyring([Buffer.alloc(32, 5)]);
const memberAddress = "10.0.0.2";
const manyAddresses = Array.from({ length: 200 }, (_, i) => `10.9.9.${i + 1}`);

/** Returns a request with the key. */
function honest(bytes: number): Buffer {
  return wrapStreamMessage(keyring, encodeStreamUserMessage(Buffer.alloc(bytes, "x")));
}

/** Returns the first `sent` bytes of an encrypted message, as anybody can make them without the key. */
function garbage(declared: number, sent: number): Buffer {
  const bytes = Buffer.alloc(5 + sent);
  bytes[0] = 10;
  bytes.writeUInt32BE(declared, 1);
  return bytes;
}

interface Fixture {
  readonly cluster: TestCluster;
  readonly target: TestNode;
  /** The streams that the target has not closed. */
  readonly open: ReadonlySet<Stream>;
  /** Connects from an address to the target, and sends the bytes. */
  readonly connect: (address: string, bytes?: Buffer) => void;
}

async function withFixture(work: (fixture: Fixture) => Promise<void> | void): Promise<void> {
  const cluster = new TestCluster(1, { delay: [1, 1] });
  const [target = assert.fail()] = await cluster.startMany(3, { keyring });
  const open = new Set<Stream>();
  const connect = (address: string, bytes?: Buffer) => {
    cluster.network.transport({ address: parseAddress(address), port: 1 }).dial(target.socketAddress, {
      failed: assert.fail,
      opened: (stream) => {
        open.add(stream);
        stream.listen({ data: () => {}, closed: () => open.delete(stream) });
        if (bytes !== undefined) stream.write(bytes);
      },
    });
  };
  await work({ cluster, target, open, connect });
  cluster.close();
}

for (const [who, addresses, kept] of [
  ["one outsider", manyAddresses.map(() => "10.9.9.9"), 8],
  ["many outsiders", manyAddresses, 64],
  ["a user of a member's host", manyAddresses.map(() => memberAddress), 128],
] as const)
  test(`idle connections of ${who} keep out neither a member nor a new node, and are not logged`, () =>
    withFixture(async ({ cluster, target, open, connect }) => {
      for (const address of addresses) connect(address);
      cluster.timers.advance(10);
      assert.equal(open.size, kept);
      assert.equal(target.membership.counters.refused.tooManyRequests, addresses.length - kept);

      connect(memberAddress, honest(10));
      const late = cluster.start("late", { keyring });
      assert.equal(await cluster.settle(late.membership.join([target.socketAddress])), 1);
      assert.equal(target.received.length, 1);
      cluster.timers.advance(11_000);
      assert.equal(open.size, 0);
      assert.deepEqual(target.warnings, []);
    }));

test("a connection that ends without a byte is neither logged nor counted as refused", () =>
  withFixture(({ cluster, target, open, connect }) => {
    for (const address of [memberAddress, "10.9.9.9"]) connect(address);
    cluster.timers.advance(10);
    for (const stream of open) stream.destroy();
    cluster.timers.advance(11_000);
    assert.deepEqual(target.warnings, []);
    assert.ok(Object.values(target.membership.counters.refused).every((count) => count === 0));

    connect("10.9.9.9", Buffer.from("GET /"));
    cluster.timers.advance(10);
    assert.equal(target.warnings.length, 1);
  }));

test("outsiders get little memory, and few of their large messages are decrypted", () =>
  withFixture(({ cluster, target, open, connect }) => {
    for (const address of manyAddresses.slice(0, 20)) connect(address, garbage(20 << 20, 900_000));
    cluster.timers.advance(1000);
    assert.equal(open.size, 2);
    cluster.timers.advance(11_000);

    for (const address of manyAddresses) connect(address, garbage(100_000, 100_000));
    connect(memberAddress, honest(3 << 20));
    connect("10.8.8.8", honest(10));
    cluster.timers.advance(10);
    assert.equal(target.membership.counters.refused.undecryptable, 4);
    connect("10.8.8.8", honest(3 << 20)); // this address has proved the key
    cluster.timers.advance(10);
    assert.equal(target.received.length, 3);
  }));

test("incomplete messages from a member's address hold limited memory, and do not keep out a smaller message", () =>
  withFixture(({ cluster, target, open, connect }) => {
    for (let i = 0; i < 20; i++) connect(memberAddress, garbage(20 << 20, (2 << 20) - 5));
    cluster.timers.advance(10);
    assert.equal(open.size, 16);
    connect(memberAddress, honest(1 << 20));
    cluster.timers.advance(10);
    assert.equal(target.received.length, 1);
  }));

test("a message on a stream counts as sent when the peer closes, and a peer that never does loses the stream", async () => {
  const cluster = new TestCluster(1, { delay: [1, 1] });
  const [sender = assert.fail(), reader = assert.fail()] = await cluster.startMany(2, { keyring });
  const member = sender.membership.member(reader.membership.self) ?? assert.fail();
  await cluster.settle(sender.membership.sendReliable(member, Buffer.from("hello")));
  assert.deepEqual(reader.received, ["hello"]);

  const idle = { address: parseAddress("10.9.9.9"), port: 1 };
  let closed = 0;
  cluster.network.transport(idle).start({
    packet: () => {},
    stream: (stream) => stream.listen({ data: () => {}, closed: () => closed++ }),
  });
  const sent = sender.membership.sendReliable({ ...member, ...idle }, Buffer.from("hello"));
  await assert.rejects(cluster.settle(sent), /no answer within/);
  cluster.timers.advance(10);
  assert.equal(closed, 1);
  cluster.close();
});

test("the event loop turns between costly requests that arrive together, and none is lost", () =>
  withFixture(({ cluster: { timers }, target, open, connect }) => {
    const monotonic = timers.monotonic.bind(timers);
    timers.monotonic = () => monotonic() + 60 * target.received.length; // each request takes 60 ms
    for (let i = 0; i < 5; i++) connect(memberAddress, honest(10));
    timers.advance(2);
    for (const stream of open) stream.end(); // the end of a stream must not overtake its data
    const counts = new Set<number>();
    for (let ms = 0; ms < 30; ms++) {
      timers.advance(1);
      counts.add(target.received.length);
    }
    assert.deepEqual([...counts], [2, 4, 5]);
  }));
