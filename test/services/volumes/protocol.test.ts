import assert from "node:assert/strict";
import { test } from "node:test";
import { callOn, inspectOn, runOn } from "../../../src/services/volumes/protocol.ts";
import { moveFixture, signal } from "./move-fixture.ts";

const volume = { name: "missing", engine: "any" } as const;

test("attributes a relayed error to the node that caused it", async (t) => {
  const { fixture, during } = await moveFixture(t);
  const { nodeRpc } = fixture.host(1).node;
  const archive = runOn(nodeRpc, fixture.idOf(2), { ...volume, operation: "read" }, signal);
  const write = callOn(nodeRpc, fixture.idOf(3), { ...volume, operation: "write" }, signal, archive);
  await assert.rejects(during(write), { message: "node host2: no such volume: missing" });
  await fixture.pass(1); // lets the target remove its staging volume
});

test("distinguishes a missing volume from an unreachable node", async (t) => {
  const { fixture, during } = await moveFixture(t);
  const node = fixture.idOf(3);
  const inspect = () => during(inspectOn(fixture.host(1).node.nodeRpc, node, volume));
  assert.equal(await inspect(), undefined);
  await fixture.host(3).kill();
  await assert.rejects(inspect(), { code: "NODE_UNREACHABLE" });
});
