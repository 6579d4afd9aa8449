import assert from "node:assert/strict";
import { once } from "node:events";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { z } from "zod";
import { acceptStreams, openStream, streamQuestion } from "../../../src/cluster/index.ts";
import { maxDialBacks } from "../../../src/cluster/rpc/dial-backs.ts";
import { questionTable } from "../../../src/cluster/rpc/question.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

const greeting = streamQuestion("greeting", z.string());
const { signal } = new AbortController();

async function greeters(managers = 1): Promise<ServiceFixture> {
  const fixture = await ServiceFixture.create(3, managers);
  for (const { node } of fixture.cluster.hosts)
    acceptStreams(node, greeting, async (name) => {
      assert.notEqual(name, "nobody", "it greets nobody");
      return (connection) => void connection.write(`hello ${name}`);
    });
  return fixture;
}

const open = (fixture: ServiceFixture, from: number, to: number, body = "you") =>
  fixture.cluster.during(
    openStream(fixture.host(from).node, greeting, { node: fixture.idOf(to), body, signal }),
  );

test("each manager gets a stream to a node, and its question does not stay", async () => {
  const fixture = await greeters(2);
  for (const manager of [1, 2]) {
    const stream = await open(fixture, manager, 3, `host${manager}`);
    assert.equal(String((await once(stream, "data"))[0]), `hello host${manager}`);
    await fixture.pass(30);
    assert.deepEqual([stream.destroyed, questionTable.list(fixture.manager.store)], [false, []]);
  }
});

test("a ticket counts once, only for its node, and only while the manager waits", async () => {
  const fixture = await greeters();
  const dial = (host: number, ticket: string) =>
    fixture.cluster.during(fixture.host(host).node.managers.at(fixture.idOf(1)).dialBack(ticket, signal));
  const refused = { code: "UNEXPECTED_CONNECTION" };
  const awaited = fixture.manager.dialBacks.expect(fixture.idOf(2));
  await assert.rejects(dial(3, awaited.ticket), refused);
  await assert.rejects(dial(2, "0".repeat(64)), refused);
  await dial(2, awaited.ticket);
  await assert.rejects(dial(2, awaited.ticket), refused);
  const withdrawn = fixture.manager.dialBacks.expect(fixture.idOf(2));
  withdrawn.close();
  await assert.rejects(dial(2, withdrawn.ticket), refused);
});

test("a node that refuses, lies or is silent gives one reason, and holds no place", async () => {
  const fixture = await greeters();
  await assert.rejects(open(fixture, 1, 2, "nobody"), {
    message: "cannot reach node host2: it greets nobody",
  });
  fixture.host(2).node.nodeRpc.handle(greeting, () => []);
  await assert.rejects(open(fixture, 1, 2), {
    message: "cannot reach node host2: it did not connect back to the manager",
  });
  await fixture.host(3).powerOff();
  await assert.rejects(open(fixture, 1, 3), {
    code: "NODE_UNREACHABLE",
    message: /^cannot reach node host3: (node is|no response within) /,
  });
  for (let count = 0; count < maxDialBacks; count++) fixture.manager.dialBacks.expect(fixture.idOf(2));
});

test("a node has only so many streams to one manager, and a closed one makes room", async () => {
  const fixture = await greeters();
  const stream = await open(fixture, 1, 2);
  for (let count = 1; count < maxDialBacks; count++) fixture.manager.dialBacks.expect(fixture.idOf(2));
  await assert.rejects(open(fixture, 1, 2), { code: "QUOTA_EXCEEDED" });
  await open(fixture, 1, 3);
  await once(stream.destroy(), "close");
  await open(fixture, 1, 2);
});

test("a stream ends when its node is removed or falls silent", async () => {
  const fixture = await greeters();
  const [removed, silent] = [await open(fixture, 1, 2), await open(fixture, 1, 3)];
  await fixture.cluster.during(fixture.manager.removeNode(fixture.idOf(2)));
  assert.deepEqual([removed.destroyed, silent.destroyed], [true, false]);
  await fixture.host(3).powerOff();
  await fixture.pass(15);
  assert.equal(silent.destroyed, true);
});

test("a connection ends at once if the manager has stopped waiting since it took the ticket", async () => {
  const fixture = await greeters();
  const awaited = fixture.manager.dialBacks.expect(fixture.idOf(2));
  const take = fixture.manager.dialBacks.redeem(fixture.idOf(2), awaited.ticket);
  awaited.close();
  const connection = new PassThrough();
  take(connection);
  assert.ok(connection.destroyed);
});
