// Messages that would cost the receiver far more than their length suggests.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  encodePushPull,
  MsgpackReader,
  MsgpackWriter,
  type PushNode,
  StreamReader,
  wrapStreamMessage,
} from "../../../../src/cluster/gossip/wire/index.ts";

const node = (name: string, meta = Buffer.alloc(0)): PushNode => ({
  node: name,
  incarnation: 1,
  address: Buffer.of(10, 0, 0, 1),
  port: 7946,
  meta,
  versions: Uint8Array.of(1, 5, 2, 0, 0, 0),
  state: 0,
});

/** The head of a push/pull, type byte included. */
const head = (nodes: number) =>
  new MsgpackWriter()
    .byte(6)
    .map(3)
    .text("Join")
    .bool(true)
    .text("Nodes")
    .int(nodes)
    .text("UserStateLen")
    .int(0).written;

const read = (bytes: Buffer) => new StreamReader(undefined).push(bytes);

test("a push/pull that announces a million nodes is refused", () => {
  assert.equal(read(head(1 << 20)).kind, "refused");
});

test("the state of a large cluster passes", () => {
  const meta = Buffer.alloc(512, "role=web,dc=eu");
  const nodes = Array.from({ length: 10_000 }, (_, i) => node(`host-${i}`, meta));
  const message = encodePushPull({ join: false, nodes, userState: Buffer.alloc(0) });
  const progress = read(wrapStreamMessage(undefined, message));
  assert.ok(progress.kind === "message" && progress.message.kind === "pushPull");
  assert.equal(progress.message.pushPull.nodes.length, nodes.length);
});

test("a malformed node does not affect the others in a push/pull, unless there are many", () => {
  const stateWith = (malformed: number) => {
    const nodes = [node("a"), ...new Array<PushNode>(malformed).fill(node("x\n")), node("b")];
    return read(encodePushPull({ join: false, nodes, userState: Buffer.from("state") }));
  };
  const progress = stateWith(8);
  assert.ok(progress.kind === "message" && progress.message.kind === "pushPull");
  assert.deepEqual(
    progress.message.pushPull.nodes.map((one) => one.node),
    ["a", "b"],
  );
  assert.equal(Buffer.from(progress.message.pushPull.userState).toString(), "state");
  assert.equal(stateWith(9).kind, "refused");
});

test("endless unknown fields are refused early, because each new chunk makes the reader start again", () => {
  const manyFields = Buffer.of(0xdf, 0, 0x40, 0, 0); // a map of four million pairs
  const oneField = Buffer.of(0x81, 0xa1, 0x78, 0xdd, 0, 0x40, 0, 0); // a list of four million values
  const pairs = Buffer.from("a0c0".repeat(700), "hex");
  for (const start of [
    Buffer.of(0),
    Buffer.of(2),
    Buffer.of(8),
    Buffer.of(9),
    Buffer.of(13),
    Buffer.of(6),
    head(1),
  ])
    for (const fields of [manyFields, oneField]) {
      const reader = new StreamReader(undefined);
      let progress = reader.push(Buffer.concat([start, fields]));
      for (let chunks = 0; chunks < 3 && progress.kind === "more"; chunks++) progress = reader.push(pairs);
      assert.equal(progress.kind, "refused", `${start.toString("hex")} ${fields.toString("hex")}`);
    }
});

test("a list of small integers in place of bytes allocates no more than it holds", () => {
  const input = new MsgpackReader(Buffer.of(0xdc, 0xff, 0xff, 1));
  assert.throws(() => input.raw(20 << 20), /list of 65535/);
});
