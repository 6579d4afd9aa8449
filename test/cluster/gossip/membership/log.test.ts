// Floods of bad messages must not fill the disk with warnings.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterDelegate } from "../../../../src/cluster/gossip/index.ts";
import {
  bodyOf,
  encodeCompound,
  encodeFailureReport,
  MalformedMessage,
  wrapPacket,
} from "../../../../src/cluster/gossip/wire/index.ts";
import { parseAddress } from "../../../../src/core/index.ts";
import { TestCluster } from "../cluster-fixture.ts";

/** Sends each message in a packet from another address, within one second. Returns the number of warnings. */
async function warningsAfter(messages: readonly Buffer[], delegate?: ClusterDelegate) {
  const cluster = new TestCluster(1, { delay: [1, 1] }); // packets arrive in order
  const [target] = await cluster.startMany(3, delegate && { delegate });
  assert.ok(target !== undefined);
  const before = target.warnings.length;
  for (const [i, message] of messages.entries()) {
    const from = { address: parseAddress(`10.${1 + (i >> 16)}.${(i >> 8) & 255}.${i & 255}`), port: 7946 };
    cluster.network.sendPacket(from, target.socketAddress, wrapPacket(undefined, bodyOf(message), false));
  }
  cluster.timers.advance(100);
  cluster.close();
  return { warnings: target.warnings.length - before, target };
}

test("bad packets from thousands of addresses cause few warnings", async () => {
  const { warnings, target } = await warningsAfter(new Array<Buffer>(5000).fill(Buffer.of(99)));
  assert.equal(target.membership.counters.refused.unknownType, 5000);
  assert.ok(warnings > 0 && warnings <= 20, `${warnings}`);
});

test("false reports about a node cause few warnings, though it refutes each", async () => {
  const reports = Array.from({ length: 1000 }, (_, i) =>
    encodeFailureReport("suspect", { incarnation: 10 * (i + 1), node: "n1", from: `x${i}` }),
  );
  const { warnings, target } = await warningsAfter(reports);
  assert.ok(target.membership.counters.refutations > 100);
  assert.ok(warnings > 0 && warnings <= 20, `${warnings}`);
});

test("of a packet with many user messages that the delegate cannot read, only some are tried", async () => {
  const delegate: ClusterDelegate = {
    meta: () => Buffer.alloc(0),
    received: () => {
      throw new MalformedMessage("unreadable");
    },
    broadcasts: () => [],
    localState: () => Buffer.alloc(0),
    mergeState: () => {},
    joined: () => {},
    gone: () => {},
    updated: () => {},
  };
  const unreadable = new Array<Buffer>(200).fill(Buffer.of(8, 7));
  const { warnings, target } = await warningsAfter([encodeCompound(unreadable)], delegate);
  assert.equal(target.membership.counters.refused.malformed, 9);
  assert.equal(target.membership.counters.delegateFailures, 0);
  assert.equal(warnings, 1);
});
