import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeResponse, idOf, queryFor } from "../samples.ts";
import { ForwardRig } from "./forward-rig.ts";
import { type SentQuery, servers } from "./manual-sockets.ts";
import { aRecords, soaRecord, toQuery } from "./upstream-samples.ts";

const found = { answers: aRecords("www.example.org", 60, "192.0.2.1") };
const nxdomain = { rcode: 3, authorities: [soaRecord("example.org", 60, 60)] };
const [a, b, c] = ["10.0.0.1", "10.0.0.2", "fd00::3"];
const neighbor = idOf(102);

/** The question that health probes send: NS for the root zone. */
const root = "00 0002 0001".replaceAll(" ", "");

function questionOf({ query }: SentQuery): string {
  return Buffer.from(toQuery(query).question.bytes).toString("hex");
}

/** Returns the health probes that are still waiting for a response. */
function probes(rig: ForwardRig): readonly SentQuery[] {
  return rig.sockets.sent.filter((sent) => !sent.closed && questionOf(sent) === root);
}

let lastName = 0;

/** Starts a lookup and returns the upstream that it queries first. */
function preferredServer(rig: ForwardRig): string {
  void rig.raw(queryFor(`n${++lastName}.example.net`));
  return rig.sockets.last.server;
}

/** Queries three new names and lets only the second upstream respond. */
async function answerFromFallback(rig: ForwardRig): Promise<void> {
  const replies = [1, 2, 3].map(() => rig.ask(queryFor(`n${++lastName}.example.net`)));
  rig.timers.advance(400);
  for (const sent of [...rig.sockets.sent]) if (sent.server === b) sent.answer(found);
  await Promise.all(replies);
}

/** Creates a test forwarder whose first upstream is already marked down. */
async function withFirstDown(...addresses: readonly string[]): Promise<ForwardRig> {
  const rig = new ForwardRig(addresses);
  await answerFromFallback(rig);
  rig.timers.advance(1500);
  assert.deepEqual([rig.sockets.open, rig.timers.running], [0, 0]);
  return rig;
}

test("does not mark an upstream down when it ignores only certain names", async () => {
  for (const response of [found, { rcode: 5 }, { rcode: 2 }]) {
    const rig = new ForwardRig([a, b]);
    rig.forwarder.set(neighbor, { servers: servers(a, b) });
    for (let i = 0; i < 5; i++) {
      await answerFromFallback(rig);
      const [probe] = probes(rig);
      assert.deepEqual([probe?.server, probes(rig).length], [a, 1]);
      probe?.answer(response);
      assert.deepEqual([rig.sockets.open, rig.timers.running], [0, 0]);
    }
    const reply = rig.ask(queryFor("intranet.company.test"), "udp", neighbor);
    assert.equal(rig.sockets.last.server, a);
    rig.timers.advance(400);
    assert.equal(rig.sockets.last.server, b);
    rig.sockets.last.answer(nxdomain);
    rig.timers.advance(1000);
    rig.sockets.sent.at(-2)?.answer(found);
    assert.equal((await reply).rcode, "NOERROR");
  }
});

test("keeps querying the primary upstream first while its health probe is pending", async () => {
  const rig = new ForwardRig([a, b]);
  await answerFromFallback(rig);
  const reply = rig.ask();
  const first = rig.sockets.last;
  assert.equal(first.server, a);
  rig.timers.advance(400);
  rig.sockets.last.answer(nxdomain);
  first.answer(found);
  assert.equal((await reply).rcode, "NOERROR");
  rig.timers.advance(1500);
  assert.deepEqual([rig.sockets.open, rig.timers.running], [0, 0]);
  assert.equal(preferredServer(rig), a, "the upstream responded after the probe started");
});

test("does not trust a fallback server's NXDOMAIN if the primary server was never queried", async () => {
  const rig = new ForwardRig([a, b], { sockets: 24 });
  for (let i = 0; i < 8; i++) void rig.raw(queryFor(`n${i}.example.net`));
  const reply = rig.ask(queryFor("intranet.company.test"));
  assert.equal(rig.sockets.last.server, b);
  rig.sockets.last.answer(nxdomain);
  assert.equal((await reply).rcode, "SERVFAIL");
  const sent = rig.sockets.sent.length;
  void rig.raw(queryFor("intranet.company.test"));
  assert.equal(rig.sockets.sent.length, sent + 1, "nothing was cached");
  rig.forwarder.close();
});

test("bypasses an upstream that is marked down", async () => {
  const rig = await withFirstDown(a, b);
  const reply = rig.ask();
  assert.equal(rig.sockets.last.server, b);
  rig.sockets.last.answer(nxdomain);
  assert.equal((await reply).rcode, "NXDOMAIN", "without waiting");
});

test("marks an upstream down immediately when its health probe gets a socket error", async () => {
  const rig = new ForwardRig([a, b]);
  for (let i = 0; i < 3; i++) {
    const reply = rig.ask(queryFor(`n${i}.example.net`));
    rig.sockets.last.fail();
    rig.sockets.last.answer(found);
    await reply;
  }
  probes(rig)[0]?.fail();
  assert.deepEqual([rig.sockets.open, rig.timers.running], [0, 0]);
  assert.equal(preferredServer(rig), b);
});

test("marks a failed upstream as healthy once it answers a probe", async () => {
  for (const question of ["the root's", "the client's"]) {
    const rig = await withFirstDown(a, b);
    rig.timers.advance(1000);
    const probing = rig.ask(queryFor("probe.example.org"));
    rig.sockets.last.answer(found);
    await probing;
    const open = rig.sockets.sent.filter(({ closed }) => !closed);
    assert.deepEqual([open.length, probes(rig).length], [2, 1], "the probe is still running");
    open.find((sent) => (questionOf(sent) === root) === (question === "the root's"))?.answer(found);
    assert.deepEqual([rig.sockets.open, rig.timers.running], [0, 0]);
    void rig.raw(queryFor("back.org"));
    assert.equal(rig.sockets.last.server, a);
    rig.forwarder.close();
  }
});

test("a probe gives up after two attempts", async () => {
  const rig = await withFirstDown(a, b);
  rig.timers.advance(1000);
  const probing = rig.ask(queryFor("probe.example.org"));
  rig.sockets.last.answer(found);
  await probing;
  rig.timers.advance(750);
  assert.equal(probes(rig).length, 2);
  rig.timers.advance(750);
  assert.deepEqual([rig.sockets.open, rig.timers.running], [0, 0]);
  const before = rig.sockets.sent.length;
  rig.timers.advance(1999);
  const inBackoff = rig.ask(queryFor("rest.example.org"));
  assert.deepEqual(rig.sockets.log.slice(before), [`${b} udp`]);
  rig.sockets.last.answer(found);
  await inBackoff;
});

test("a health probe succeeds even if one of its two queries fails", async () => {
  const rig = await withFirstDown(a, b);
  rig.timers.advance(1000);
  const probing = rig.ask(queryFor("tarpit.example.net"));
  rig.sockets.last.answer(found);
  await probing;
  const clientQuery = rig.sockets.sent.find((sent) => !sent.closed && questionOf(sent) !== root);
  assert.equal(clientQuery?.server, a);
  clientQuery?.fail();
  assert.equal(probes(rig).length, 1, "the probe is still running");
  probes(rig)[0]?.answer({ rcode: 5 });
  assert.deepEqual([rig.sockets.open, rig.timers.running], [0, 0]);
  assert.equal(preferredServer(rig), a);
});

test("tries all upstreams in quick succession when all are down", async () => {
  const rig = new ForwardRig([a, b, c]);
  for (let i = 0; i < 3; i++) {
    const reply = rig.ask(queryFor(`n${i}.example.org`));
    rig.timers.advance(4500);
    await reply;
  }
  rig.timers.advance(1500);
  const before = rig.sockets.sent.length;
  const reply = rig.raw(queryFor("back.example.org"));
  rig.timers.advance(100);
  assert.deepEqual(rig.sockets.log.slice(before), [`${a} udp`, `${b} udp`, `${c} udp`]);
  rig.sockets.last.answer(found);
  assert.equal(decodeResponse(await reply).rcode, "NOERROR");
});
