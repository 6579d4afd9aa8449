import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import {
  encodePing,
  encodePushPull,
  encodeStreamUserMessage,
  Keyring,
  type StreamProgress,
  StreamReader,
  wrapStreamMessage,
} from "../../../../src/cluster/gossip/wire/index.ts";
import { noSource } from "./no-source.ts";

const ring = new Keyring([Buffer.alloc(16, 1)]);

function feed(keyring: Keyring | undefined, bytes: Uint8Array, cuts: readonly number[]): StreamProgress {
  const reader = new StreamReader(keyring);
  let at = 0;
  for (const cut of [...cuts, bytes.length]) {
    if (at === bytes.length) break;
    const progress = reader.push(bytes.subarray(at, at + cut));
    at = Math.min(bytes.length, at + cut);
    if (progress.kind !== "more") return progress;
  }
  return { kind: "more" };
}

const nodes = fc.array(
  fc.record({
    incarnation: fc.nat(0xffffffff),
    node: fc.string({ maxLength: 60 }),
    address: fc.uint8Array({ minLength: 4, maxLength: 4 }),
    port: fc.nat(65_535),
    meta: fc.uint8Array({ maxLength: 512 }),
    versions: fc.constant(Uint8Array.of(1, 5, 2, 0, 0, 0)),
    state: fc.nat(3),
  }),
  { maxLength: 20 },
);

test("a push/pull survives every wrapping and every division into chunks", () => {
  const cuts = fc.array(fc.integer({ min: 1, max: 60 }), { maxLength: 60 });
  fc.assert(
    fc.property(
      fc.constantFrom(undefined, ring),
      nodes,
      fc.uint8Array({ maxLength: 3000 }),
      fc.boolean(),
      cuts,
      (keyring, list, userState, join, at) => {
        const sent = wrapStreamMessage(keyring, encodePushPull({ join, nodes: list, userState }));
        const got = feed(keyring, sent, at);
        assert.ok(got.kind === "message" && got.message.kind === "pushPull", JSON.stringify(got));
        const { pushPull } = got.message;
        assert.equal(pushPull.join, join);
        assert.deepEqual(Uint8Array.from(pushPull.userState), userState);
        const found = pushPull.nodes.map((one) => ({ ...one, address: Uint8Array.from(one.address) }));
        assert.deepEqual(
          found.map(({ node, state, incarnation, port, address }) => ({
            node,
            state,
            incarnation,
            port,
            address,
          })),
          list.map(({ node, state, incarnation, port, address }) => ({
            node,
            state,
            incarnation,
            port,
            address,
          })),
        );
      },
    ),
  );
});

test("user messages and pings can arrive byte by byte", () => {
  const bytewise = new Array<number>(200).fill(1);
  const user = feed(undefined, encodeStreamUserMessage(Buffer.from("hello")), bytewise);
  assert.ok(user.kind === "message" && user.message.kind === "user");
  assert.equal(Buffer.from(user.message.message).toString(), "hello");
  const ping = feed(undefined, encodePing({ seqNo: 7, node: "n1", source: noSource }), bytewise);
  assert.ok(ping.kind === "message" && ping.message.kind === "ping" && ping.message.ping.seqNo === 7);
});

test("plain, foreign and too long streams are refused", () => {
  const user = encodeStreamUserMessage(Buffer.from("hello"));
  const why = (keyring: Keyring | undefined, bytes: Uint8Array) => {
    const got = feed(keyring, bytes, []);
    return got.kind === "refused" ? got.why : got.kind;
  };
  assert.equal(why(ring, user), "undecryptable");
  const foreign = new Keyring([Buffer.alloc(16, 2)]);
  assert.equal(why(ring, wrapStreamMessage(foreign, user)), "undecryptable");
  assert.equal(why(undefined, wrapStreamMessage(ring, user)), "undecryptable");
  assert.equal(why(ring, Buffer.of(10, 0xff, 0xff, 0xff, 0xff)), "malformed");
  assert.equal(why(undefined, Buffer.from("0681a54e6f646573ce7fffffff", "hex")), "malformed");
  assert.equal(why(undefined, Buffer.of(77, 1)), "malformed");
});

test("a stream may carry 20 MiB and not more", () => {
  const user = encodeStreamUserMessage(Buffer.alloc(20 << 20));
  assert.equal(feed(undefined, user, []).kind, "message");
  const tooLong = feed(undefined, Buffer.concat([user, Buffer.alloc(2048)]), []);
  assert.ok(tooLong.kind === "refused" && tooLong.why === "malformed");
  assert.match(tooLong.detail, /more than 20972544 bytes/);
});
