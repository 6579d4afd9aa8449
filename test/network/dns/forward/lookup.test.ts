import assert from "node:assert/strict";
import { test } from "node:test";
import type { Answer } from "dns-packet";
import { dataOf, queryFor } from "../samples.ts";
import { ForwardRig } from "./forward-rig.ts";
import type { SentQuery } from "./manual-sockets.ts";
import { aRecords, type ResponseParts, responseTo, soaRecord } from "./upstream-samples.ts";

const found = { answers: aRecords("www.example.org", 60, "192.0.2.1") };
const other = { answers: aRecords("www.example.org", 60, "192.0.2.2") };
const nxdomain = { rcode: 3, authorities: [soaRecord("example.org", 60, 60)] };
const [a, b, c] = ["10.0.0.1", "10.0.0.2", "fd00::3"];

test("queries only the first upstream if it responds in time", async () => {
  const { sockets, timers, ask } = rig(a, b);
  const reply = ask();
  assert.deepEqual(sockets.log, [`${a} udp`]);
  sockets.last.answer(found);
  assert.deepEqual(dataOf(await reply), ["192.0.2.1"]);
  assert.deepEqual([sockets.open, timers.running], [0, 0]);
});

test("fails over immediately if an upstream returns an error or is unreachable", async () => {
  const failures: readonly (readonly [why: string, fail: (first: SentQuery) => void])[] = [
    ["SERVFAIL", (first) => first.answer({ rcode: 2 })],
    ["REFUSED", (first) => first.answer({ rcode: 5 })],
    ["YXDOMAIN", (first) => first.answer({ rcode: 6 })],
    ["a broken answer", (first) => first.deliver(badRecordCount(first.query))],
    ["an unreachable port", (first) => first.fail()],
  ];
  for (const [why, fail] of failures) {
    const { sockets, timers, ask } = rig(a, b);
    const reply = ask();
    fail(sockets.last);
    assert.equal(sockets.last.server, b, why);
    sockets.last.answer(other);
    assert.deepEqual(dataOf(await reply), ["192.0.2.2"], why);
    assert.deepEqual([sockets.open, timers.running], [0, 0], why);
  }
  const { sockets, timers, ask } = rig(a, b);
  sockets.unreachable.add(a);
  const reply = ask();
  sockets.last.answer(other);
  assert.deepEqual(dataOf(await reply), ["192.0.2.2"]);
  assert.deepEqual([sockets.open, timers.running], [0, 0]);
});

/** Builds a malformed response whose header counts a record that is missing. */
function badRecordCount(query: Uint8Array): Buffer {
  const message = responseTo(query, {});
  message.writeUInt16BE(1, 6);
  return message;
}

test("does not try another upstream after the first returns NXDOMAIN", async () => {
  const { sockets, ask } = rig(a, b);
  const reply = ask();
  sockets.last.answer(nxdomain);
  assert.equal((await reply).rcode, "NXDOMAIN");
  assert.equal(sockets.sent.length, 1);
});

test("returns the last error if all upstreams fail", async () => {
  const { sockets, timers, ask } = rig(a, b);
  const reply = ask();
  sockets.last.answer({ rcode: 2 });
  sockets.last.answer({ rcode: 5 });
  assert.equal((await reply).rcode, "REFUSED");
  const dead = rig(a, b);
  dead.sockets.unreachable.add(a).add(b);
  assert.equal((await dead.ask()).rcode, "SERVFAIL");
  assert.deepEqual([sockets.open, timers.running, dead.timers.running], [0, 0, 0]);
});

test("races a second upstream against a slow one", async () => {
  for (const winner of [0, 1]) {
    const { sockets, timers, ask } = rig(a, b);
    const reply = ask();
    timers.advance(399);
    assert.equal(sockets.sent.length, 1);
    timers.advance(1);
    assert.deepEqual(sockets.log, [`${a} udp`, `${b} udp`]);
    sockets.sent[winner]?.answer(found);
    assert.equal((await reply).rcode, "NOERROR");
    assert.deepEqual([sockets.open, timers.running], [0, 0]);
  }
});

test("waits for the primary upstream before accepting a negative answer from a fallback", async () => {
  const inTime = rig(a, b);
  const first = inTime.ask();
  inTime.timers.advance(400);
  inTime.sockets.last.answer(nxdomain);
  inTime.timers.advance(1000);
  inTime.sockets.sent[0]?.answer(found);
  assert.deepEqual(dataOf(await first), ["192.0.2.1"]);

  const silent = rig(a, b);
  const second = silent.ask();
  silent.timers.advance(400);
  silent.sockets.last.answer(nxdomain);
  silent.timers.advance(1099);
  assert.equal(silent.sockets.open, 1);
  silent.timers.advance(1);
  assert.equal((await second).rcode, "NXDOMAIN");

  const failing = rig(a, b);
  const third = failing.ask();
  failing.timers.advance(400);
  failing.sockets.last.answer(nxdomain);
  failing.sockets.sent[0]?.fail();
  assert.equal((await third).rcode, "NXDOMAIN");
  for (const { sockets, timers } of [inTime, silent, failing]) {
    assert.deepEqual([sockets.open, timers.running], [0, 0]);
  }
});

test("treats a CNAME with no record of the requested type as a negative answer", async () => {
  const { sockets, timers, ask } = rig(a, b);
  const alias: ResponseParts = {
    answers: [{ type: "CNAME", name: "www.example.org", ttl: 60, class: "IN", data: "v4only.example.org" }],
    authorities: [soaRecord("example.org", 60, 60)],
  };
  const reply = ask(queryFor("www.example.org", "AAAA"));
  timers.advance(400);
  sockets.last.answer(alias);
  const aaaa: Answer = { type: "AAAA", name: "www.example.org", ttl: 60, class: "IN", data: "2001:db8::1" };
  sockets.sent[0]?.answer({ answers: [aaaa] });
  assert.deepEqual(dataOf(await reply), ["2001:db8::1"]);
  assert.deepEqual([sockets.open, timers.running], [0, 0]);
});

test("retries unresponsive upstreams and gives up before the client times out", async () => {
  const { sockets, timers, ask } = rig(a);
  const reply = ask();
  const when: number[] = [];
  for (let ms = 0; ms < 4500; ms += 100) {
    if (sockets.sent.length > when.length) when.push(timers.now());
    timers.advance(100);
  }
  assert.deepEqual(when, [0, 1500, 3000]);
  assert.equal((await reply).rcode, "SERVFAIL");
  assert.deepEqual([sockets.open, timers.running], [0, 0]);
  const ids = new Set(sockets.sent.map(({ query }) => Buffer.from(query).readUInt16BE(0)));
  assert.ok(ids.size > 1, "each retry uses a new ID");
});

test("accepts a late response to an earlier attempt", async () => {
  const { sockets, timers, ask } = rig(a);
  const reply = ask();
  timers.advance(1600);
  sockets.sent[0]?.answer(found);
  assert.deepEqual(dataOf(await reply), ["192.0.2.1"]);
});

test("limits the number of retries", async () => {
  const { sockets, timers, ask } = rig(a, b, c);
  const reply = ask();
  timers.advance(5000);
  assert.equal((await reply).rcode, "SERVFAIL");
  assert.deepEqual([...new Set(sockets.log)], [`${a} udp`, `${b} udp`, `${c} udp`]);
  assert.ok(sockets.sent.length <= 7, `${sockets.sent.length}`);
  assert.deepEqual([sockets.open, timers.running], [0, 0]);
});

function rig(...addresses: readonly string[]) {
  const inner = new ForwardRig(addresses);
  const ask = (query?: Uint8Array) => inner.ask(query);
  return {
    sockets: inner.sockets,
    timers: inner.timers,
    forwarder: inner.forwarder,
    ask,
  };
}
