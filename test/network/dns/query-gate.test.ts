import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { QueryGate } from "../../../src/network/dns/query-gate.ts";
import { ManualTimers } from "./manual-timers.ts";

function holding() {
  const timers = new ManualTimers();
  const gate = new QueryGate(timers.start);
  const answered: string[] = [];
  const respond = gate.guard((message) => void answered.push(String(message)));
  gate.hold();
  return { timers, gate, answered, ask: (message = Buffer.from("db")) => void respond(message, "udp") };
}

test("answers a copy of each queued query when the gate opens", async () => {
  const { timers, gate, answered, ask } = holding();
  const message = Buffer.from("db");
  ask(message);
  message.fill(0);
  assert.equal(answered.length, 0);
  gate.open();
  await setImmediate();
  assert.deepEqual([answered, timers.running], [["db"], 0]);
});

test("limits how many queries it holds, and for how long", async () => {
  const { timers, gate, answered, ask } = holding();
  for (let i = 0; i < 100; i++) ask();
  timers.advance(15_000);
  await setImmediate();
  assert.equal(answered.length, 64);
  gate.hold();
  ask();
  assert.equal(answered.length, 65);
});

test("drops held queries when it closes, instead of answering them from an incomplete view", async () => {
  const { gate } = holding();
  const reply = gate.pass(() => assert.fail("answered"));
  gate.close();
  assert.equal(await reply, undefined);
});
