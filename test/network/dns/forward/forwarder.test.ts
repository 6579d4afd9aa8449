import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { Answer } from "dns-packet";
import { NameFilter } from "../../../../src/network/dns/name-filter.ts";
import { dataOf, decodeResponse, idOf, opt, queryFor } from "../samples.ts";
import { ForwardRig, sandbox } from "./forward-rig.ts";
import { servers } from "./manual-sockets.ts";
import { aRecords, type ResponseParts, responseTo, soaRecord, toQuery } from "./upstream-samples.ts";

const neighbor = idOf(102);
const a = "10.0.0.1";
const found = { answers: aRecords("www.example.org", 60, "192.0.2.1") };
const query = queryFor("www.example.org");

test("normalizes a query's name case and EDNS size before forwarding", () => {
  const { sockets, forwarder } = new ForwardRig([a]);
  const forward = forwarder.upstreamsOf(sandbox);
  void forward?.({
    query: toQuery(queryFor("wWw.Example.org", "A", opt(4096, { flags: 0x8000 }))),
    transport: "udp",
  });
  const sent = decodeResponse(sockets.last.query);
  assert.deepEqual(sent.questions, [{ name: "www.example.org", type: "A", class: "IN" }]);
  assert.deepEqual([sent.flag_rd, sent.flag_cd, sent.flag_ad], [true, false, true]);
  const [record] = sent.additionals ?? [];
  assert.equal(record?.type === "OPT" && record.udpPayloadSize, 1232);
  assert.equal(record?.type === "OPT" && record.flag_do, true);
  void forward?.({ query: toQuery(queryFor("x.org", "A", { flags: 0x0010 })), transport: "udp" });
  const plain = decodeResponse(sockets.last.query);
  assert.deepEqual([plain.flag_rd, plain.flag_cd], [false, true]);
  const [ours] = plain.additionals ?? [];
  assert.equal(ours?.type === "OPT" && ours.flag_do, false);
  forwarder.close();
});

test("answers identical concurrent queries with a single upstream request", async () => {
  const rig = new ForwardRig([a]);
  rig.forwarder.set(neighbor, { servers: servers(a) });
  const replies = [
    rig.ask(queryFor("www.example.org", "A", { id: 1 })),
    rig.ask(queryFor("WWW.example.org", "A", { id: 2, ...opt(1232) }), "tcp"),
    rig.ask(queryFor("www.EXAMPLE.org", "A", { id: 3 }), "udp", neighbor),
  ];
  assert.equal(rig.sockets.sent.length, 1);
  rig.sockets.last.answer(found);
  const received = (await Promise.all(replies)).map((reply) => [
    reply.id,
    reply.questions?.[0]?.name,
    dataOf(reply)[0],
    reply.additionals?.length,
  ]);
  assert.deepEqual(received, [
    [1, "www.example.org", "192.0.2.1", 0],
    [2, "WWW.example.org", "192.0.2.1", 1],
    [3, "www.EXAMPLE.org", "192.0.2.1", 0],
  ]);
  assert.equal(rig.sockets.sent.length, 1);
});

test("a pending query survives reuse of its receive buffer", async () => {
  const rig = new ForwardRig([a]);
  const message = queryFor("wWw.example.org");
  const reply = rig.ask(message);
  message.fill(0xee);
  rig.sockets.last.answer(found);
  assert.equal((await reply).questions?.[0]?.name, "wWw.example.org");
});

test("cached answers count down their TTLs and expire", async () => {
  const rig = new ForwardRig([a]);
  const first = rig.ask();
  rig.sockets.last.answer(found);
  await first;
  rig.timers.advance(20_999);
  const upstreams = rig.forwarder.upstreamsOf(sandbox);
  const reply = upstreams?.({ query: toQuery(query), transport: "udp" });
  assert.ok(reply instanceof Uint8Array, "cache hits are synchronous");
  const [record] = decodeResponse(reply).answers ?? [];
  assert.equal(record !== undefined && "ttl" in record ? record.ttl : 0, 40);
  assert.equal(rig.sockets.sent.length, 1);
  rig.timers.advance(39_001);
  const again = rig.ask();
  assert.equal(rig.sockets.sent.length, 2);
  rig.sockets.last.answer(found);
  await again;
  rig.forwarder.flushCache();
  void rig.raw(query);
  assert.equal(rig.sockets.sent.length, 3);
  rig.forwarder.close();
});

test("caches negative answers for the SOA minimum TTL", async () => {
  const rig = new ForwardRig([a]);
  const first = rig.ask();
  rig.sockets.last.answer({ rcode: 3, authorities: [soaRecord("example.org", 60, 30)] });
  await first;
  rig.timers.advance(29_999);
  assert.equal((await rig.ask()).rcode, "NXDOMAIN");
  assert.equal(rig.sockets.sent.length, 1);
  rig.timers.advance(1);
  void rig.raw(query);
  assert.equal(rig.sockets.sent.length, 2);
  rig.forwarder.close();
});

test("caches upstream failures for one second but never caches local errors", async () => {
  const rig = new ForwardRig([a]);
  const first = rig.ask();
  rig.sockets.last.answer({ rcode: 2 });
  assert.equal((await first).rcode, "SERVFAIL");
  assert.equal((await rig.ask()).rcode, "SERVFAIL");
  assert.equal(rig.sockets.sent.length, 1);
  rig.timers.advance(1000);
  const second = rig.ask();
  assert.equal(rig.sockets.sent.length, 2);
  rig.sockets.last.answer(found);
  await second;
  rig.sockets.unreachable.add(a);
  assert.equal((await rig.ask(queryFor("new.example.org"))).rcode, "SERVFAIL");
  rig.sockets.unreachable.clear();
  void rig.raw(queryFor("new.example.org"));
  assert.equal(rig.sockets.sent.length, 3);
  rig.forwarder.close();
});

test("retries a truncated response over TCP and caches the full answer", async () => {
  const rig = new ForwardRig([a]);
  const reply = rig.ask(queryFor("www.example.org", "A", opt(4096)));
  rig.sockets.last.answer({ flags: 0x0200 });
  assert.deepEqual(rig.sockets.log, [`${a} udp`, `${a} tcp`]);
  const many = aRecords("www.example.org", 60, ...Array.from({ length: 60 }, (_, i) => `192.0.2.${i}`));
  rig.sockets.last.answer({ answers: many });
  assert.equal((await reply).answers?.length, 60);
  const small = await rig.ask();
  assert.deepEqual([small.flag_tc, rig.sockets.log], [true, [`${a} udp`, `${a} tcp`]]);
  assert.equal((await rig.ask(query, "tcp")).answers?.length, 60);
});

test("returns the truncated response without caching it if the TCP retry fails", async () => {
  const rig = new ForwardRig([a]);
  for (const fail of ["refused", "no socket"]) {
    const reply = rig.ask();
    if (fail === "no socket") rig.sockets.unreachable.add(a);
    rig.sockets.last.answer({ flags: 0x0200 });
    rig.sockets.last.fail();
    const { flag_tc, rcode } = await reply;
    assert.deepEqual([flag_tc, rcode], [true, "NOERROR"], fail);
  }
  assert.equal((await rig.ask()).rcode, "SERVFAIL", "nothing was cached");
});

test("switches to TCP after too many spoofed UDP responses", async () => {
  const rig = new ForwardRig([a]);
  const reply = rig.ask();
  const sent = rig.sockets.last;
  const right = Buffer.from(sent.query).readUInt16BE(0);
  for (let guess = 1; guess <= 16; guess++) {
    assert.equal(rig.sockets.sent.length, 1);
    const forged = responseTo(sent.query, { answers: aRecords("www.example.org", 60, "203.0.113.6") });
    forged.writeUInt16BE((right + guess) & 0xffff, 0);
    sent.deliver(forged);
  }
  assert.equal(rig.sockets.log.at(-1), `${a} tcp`);
  rig.sockets.last.answer(found);
  assert.deepEqual(dataOf(await reply), ["192.0.2.1"]);
});

test("temporarily disables EDNS for an upstream that does not support it", async () => {
  const rig = new ForwardRig([a]);
  const hasOpt = () => (decodeResponse(rig.sockets.last.query).additionals?.length ?? 0) > 0;
  const first = rig.ask();
  assert.equal(hasOpt(), true);
  rig.sockets.last.answer({ rcode: 1 });
  assert.equal(hasOpt(), false);
  rig.sockets.last.answer(found);
  assert.equal((await first).rcode, "NOERROR");
  void rig.raw(queryFor("b.example.org"));
  assert.equal(hasOpt(), false);
  rig.forwarder.close();
  const dropping = new ForwardRig([a]);
  const reply = dropping.ask();
  dropping.timers.advance(1500);
  assert.equal(decodeResponse(dropping.sockets.last.query).additionals?.length, 0);
  dropping.sockets.last.answer(found);
  await reply;
  void dropping.raw(queryFor("b.example.org"));
  assert.equal(decodeResponse(dropping.sockets.last.query).additionals?.length, 0);
  dropping.forwarder.close();
});

test("changing the upstream server does not interrupt in-flight lookups", async () => {
  const rig = new ForwardRig([a]);
  const before = rig.ask();
  rig.forwarder.set(sandbox, { servers: servers("10.0.0.9") });
  const after = rig.ask();
  assert.deepEqual(rig.sockets.log, [`${a} udp`, "10.0.0.9 udp"]);
  rig.sockets.sent[0]?.answer(found);
  rig.sockets.sent[1]?.answer({ answers: aRecords("www.example.org", 60, "192.0.2.9") });
  assert.deepEqual([dataOf(await before), dataOf(await after)], [["192.0.2.1"], ["192.0.2.9"]]);
  assert.deepEqual(dataOf(await rig.ask()), ["192.0.2.9"], "the old upstream's answer is not reused");
  rig.forwarder.set(sandbox, { servers: [] });
  assert.equal(rig.forwarder.upstreamsOf(sandbox), undefined);
});

test("removing a container cancels only the lookups that no other container is waiting for", async () => {
  const rig = new ForwardRig([a]);
  rig.forwarder.set(neighbor, { servers: servers(a) });
  const alone = rig.raw(queryFor("alone.example.org"));
  const mine = rig.raw(query);
  const theirs = rig.ask(query, "udp", neighbor);
  assert.equal(rig.sockets.open, 2);
  rig.forwarder.remove(sandbox);
  assert.deepEqual(await Promise.all([alone, mine]), [undefined, undefined]);
  assert.equal(rig.sockets.open, 1);
  rig.sockets.last.answer(found);
  assert.equal((await theirs).rcode, "NOERROR");
  const last = rig.raw(queryFor("last.example.org"), "udp", neighbor);
  rig.forwarder.close();
  assert.equal(await last, undefined);
  assert.deepEqual([rig.sockets.open, rig.timers.running, rig.forwarder.lookups], [0, 0, 0]);
  assert.equal(rig.forwarder.upstreamsOf(neighbor), undefined);
});

test("returns SERVFAIL only to the container that has too many pending lookups", async () => {
  const rig = new ForwardRig([a], { lookups: 64, waiting: 1000, sockets: 500 });
  rig.forwarder.set(neighbor, { servers: servers(a) });
  const flood = Array.from({ length: 100 }, (_, i) => rig.ask(queryFor(`n${i}.example.org`)));
  assert.equal(rig.sockets.open, 32);
  const served = rig.ask(query, "udp", neighbor);
  rig.sockets.last.answer(found);
  assert.equal((await served).rcode, "NOERROR");
  for (const sent of rig.sockets.sent) sent.answer({ rcode: 3 });
  const codes = (await Promise.all(flood)).map(({ rcode }) => rcode);
  assert.deepEqual([codes.filter((code) => code === "SERVFAIL").length, codes.length], [68, 100]);
  const later = rig.ask(queryFor("later.example.org"));
  rig.sockets.last.answer(found);
  assert.equal((await later).rcode, "NOERROR");
});

test("caps how long answers with very long TTLs are cached", async () => {
  const day = 86_400;
  const cname: Answer = {
    type: "CNAME",
    name: "www.example.org",
    ttl: day,
    class: "IN",
    data: "v4.example.org",
  };
  const table: readonly (readonly [parts: ResponseParts, seconds: number])[] = [
    [{ answers: [cname], authorities: [soaRecord("example.org", day, day)] }, 300],
    [{ answers: [cname, ...aRecords("v4.example.org", day, "192.0.2.1")] }, 3600],
  ];
  for (const [parts, seconds] of table) {
    const rig = new ForwardRig([a]);
    const reply = rig.ask();
    rig.sockets.last.answer(parts);
    await reply;
    rig.timers.advance(seconds * 1000 - 1);
    await rig.ask();
    assert.equal(rig.sockets.sent.length, 1);
    rig.timers.advance(1);
    void rig.raw(query);
    assert.equal(rig.sockets.sent.length, 2, `${seconds} s`);
  }
});

test("limits how many duplicate queries can wait for one upstream response", async () => {
  const rig = new ForwardRig([a], { waiting: 20 });
  const replies = Array.from({ length: 30 }, () => rig.ask());
  rig.sockets.last.answer(found);
  const codes = (await Promise.all(replies)).map(({ rcode }) => rcode);
  assert.equal(codes.filter((code) => code === "NOERROR").length, 10);
  assert.equal(codes.filter((code) => code === "SERVFAIL").length, 20);
});

test("an unresponsive upstream cannot exhaust the socket pool", async () => {
  const rig = new ForwardRig([a], { sockets: 24 });
  rig.forwarder.set(neighbor, { servers: servers("10.0.0.2") });
  for (let i = 0; i < 30; i++) void rig.raw(queryFor(`n${i}.example.org`));
  assert.equal(rig.sockets.open, 8);
  const reply = rig.ask(query, "udp", neighbor);
  rig.sockets.last.answer(found);
  assert.equal((await reply).rcode, "NOERROR");
  rig.forwarder.close();
  assert.equal(rig.sockets.open, 0);
});

test("one sandbox's unanswered queries cannot exhaust an upstream's sockets", async () => {
  const rig = new ForwardRig([a], { sockets: 24 });
  rig.forwarder.set(neighbor, { servers: servers(a) });
  for (let i = 0; i < 30; i++) void rig.raw(queryFor(`n${i}.example.org`));
  rig.timers.advance(1500); // retries stay within the limit
  assert.equal(rig.sockets.open, 8);
  const reply = rig.ask(query, "udp", neighbor);
  rig.sockets.last.answer(found);
  assert.equal((await reply).rcode, "NOERROR");
  rig.forwarder.close();
});

test("a sandbox that queries many names evicts only its own cache entries", async () => {
  const rig = new ForwardRig([a], { cache: { entries: 50, bytes: 1 << 20 } });
  rig.forwarder.set(neighbor, { servers: servers(a) });
  const first = rig.ask(query, "udp", neighbor);
  rig.sockets.last.answer(found);
  await first;
  for (let i = 0; i < 200; i++) {
    const reply = rig.ask(queryFor(`n${i}.example.org`));
    rig.sockets.last.answer({ answers: aRecords(`n${i}.example.org`, 60, "192.0.2.1") });
    await reply;
  }
  const before = rig.sockets.sent.length;
  assert.deepEqual(dataOf(await rig.ask(query, "udp", neighbor)), ["192.0.2.1"]);
  assert.equal(rig.sockets.sent.length, before);
});

test("closes an upstream TCP connection after too many invalid messages", async () => {
  const rig = new ForwardRig([a]);
  const reply = rig.ask();
  rig.sockets.last.answer({ flags: 0x0200 });
  const tcp = rig.sockets.last;
  assert.equal(tcp.transport, "tcp");
  for (let i = 0; i < 15; i++) tcp.deliver(new Uint8Array(0));
  assert.equal(rig.sockets.open, 1);
  tcp.deliver(new Uint8Array(0));
  assert.deepEqual([(await reply).flag_tc, rig.sockets.open, rig.timers.running], [true, 0, 0]);
});

test("returns REFUSED for zone transfer, TKEY and TSIG queries", async () => {
  const rig = new ForwardRig([a]);
  for (const type of ["AXFR", "IXFR", "TKEY", "TSIG"] as const) {
    assert.equal((await rig.ask(queryFor("example.org", type))).rcode, "REFUSED", type);
  }
  assert.equal(rig.sockets.sent.length, 0);
});

test("applies a DNS allowlist to each name in the search domains", async () => {
  const rig = new ForwardRig([a]);
  const opened: string[] = [];
  const denied: string[] = [];
  const filter = new NameFilter(
    {
      sandbox,
      now: rig.timers.now,
      report: async ({ name, addresses }) => {
        if (addresses !== undefined) opened.push(`${name} ${addresses}`);
        else denied.push(name);
      },
    },
    { patterns: ["*.example.org"], others: "refuse" },
  );
  rig.filters.set(sandbox, filter);
  rig.forwarder.set(sandbox, { servers: servers(a), search: ["denied.test", "example.org"] });
  const reply = rig.ask(queryFor("www"));
  await setImmediate();
  rig.sockets.last.answer(found);
  assert.deepEqual(dataOf(await reply), ["192.0.2.1", "www.example.org"]);
  assert.deepEqual([rig.sockets.sent.length, opened], [1, ["www.example.org 192.0.2.1"]]);
  assert.equal(denied.length, 0);

  filter.set({ patterns: ["www.example.org"], others: "refuse" });
  await rig.ask(queryFor("mail"));
  assert.deepEqual(denied, ["mail", "mail.denied.test", "mail.example.org"]);
});
