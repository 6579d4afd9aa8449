import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { decode, encode } from "dns-packet";
import type { Id } from "../../../src/core/index.ts";
import { NameFilter, type NameLookup, type NameRules } from "../../../src/network/dns/name-filter.ts";
import { parseQuery } from "../../../src/network/dns/query.ts";
import { aRecords, responseTo, toQuery } from "./forward/upstream-samples.ts";
import { dataOf, decodeResponse, opt, queryFor } from "./samples.ts";

const patterns = ["*.example.org", "exact.test"];

function filterWith(others: NameRules["others"], report = async () => {}) {
  const [forwarded, lookups, time]: [string[], NameLookup[], { now: number }] = [[], [], { now: 0 }];
  const sandbox = "1".repeat(64) as Id; // 64 hex digits
  const filter = new NameFilter(
    {
      sandbox,
      now: () => time.now,
      report: (lookup) => {
        lookups.push(lookup);
        return report();
      },
    },
    { patterns, others },
  );
  const ask = async (name: string) => {
    const questions = [{ type: "A", name } as const];
    const incoming = parseQuery(encode({ type: "query", id: 7, questions }));
    assert.ok(incoming.kind === "answer");
    const reply = await filter.answer({ query: incoming.query, transport: "udp" }, () => {
      forwarded.push(name);
      const answers = [
        { type: "CNAME", name, ttl: 5, data: "cdn.test" },
        { type: "A", name: "cdn.test", ttl: 86_400, data: "203.0.113.7" },
        { type: "AAAA", name: "cdn.test", ttl: 5, data: "2001:db8::7" },
      ] as const;
      return encode({
        type: "response",
        id: 7,
        questions,
        answers: [...answers],
        additionals: [{ type: "A", name: "other.test", data: "203.0.113.8" }],
      });
    });
    const packet = reply && decode(Buffer.from(reply));
    return (
      packet && {
        rcode: (packet.flags ?? 0) & 15,
        ttls: packet.answers?.map((one) => ("ttl" in one ? one.ttl : 0)),
      }
    );
  };
  return { filter, ask, forwarded, lookups, time };
}

test("forwards queries only for names on the allowlist", async () => {
  const { ask, forwarded, lookups } = filterWith("refuse");
  const allowed = ["a.example.org", "A.b.Example.ORG", "exact.test"];
  const denied = ["example.org", "badexample.org", "a.example.org.evil.test", "a.exact.test"];
  for (const name of allowed) assert.equal((await ask(name))?.rcode, 0);
  for (const name of denied) assert.equal((await ask(name))?.rcode, 3);
  assert.deepEqual(forwarded, allowed);
  assert.deepEqual(
    lookups.map(({ addresses }) => addresses?.join()),
    [...allowed.map(() => "2001:db8::7,203.0.113.7"), ...denied.map(() => undefined)],
  );
});

test("delays a DNS response until the firewall allows the resolved addresses", async () => {
  let open = () => {};
  const { ask } = filterWith(
    "refuse",
    () =>
      new Promise((resolve) => {
        open = resolve;
      }),
  );
  const answer = ask("exact.test");
  assert.equal(await Promise.race([answer, setImmediate("waits")]), "waits");
  open();
  assert.deepEqual((await answer)?.ttls, [5, 900, 5]);
});

test("reports lookups of names outside the allowlist only when reporting is enabled", async () => {
  for (const [others, count] of [
    ["forward", 0],
    ["forward and report", 1],
  ] as const) {
    const { ask, lookups } = filterWith(others);
    assert.deepEqual([(await ask("other.test"))?.rcode, lookups.length], [0, count]);
  }
});

test("queues up to 32 queries until the container's DNS allowlist is loaded", async () => {
  const { filter, ask, forwarded } = filterWith("wait");
  const answers = Array.from({ length: 33 }, (_, at) => ask(at === 0 ? "exact.test" : "other.test"));
  assert.deepEqual([await answers[32], forwarded], [undefined, []]);
  filter.set({ patterns, others: "refuse" });
  assert.deepEqual([(await answers[0])?.rcode, (await answers[31])?.rcode], [0, 3]);
});

test("rate-limits lookup reports separately for denied and allowed names", async () => {
  const { ask, lookups, time } = filterWith("refuse");
  for (let at = 0; at < 300; at++) await ask(`${at}.test`);
  assert.equal((await ask("exact.test"))?.rcode, 0);
  assert.deepEqual([lookups.length, lookups.at(-1)?.lost], [251, 50]);
  for (let at = 0; at < 249; at++) await ask(`${at}.example.org`);
  assert.equal((await ask("late.example.org"))?.rcode, 2);
  time.now += 5000;
  assert.equal((await ask("late.example.org"))?.rcode, 0);
});

test("returns exactly the addresses that it opens", async () => {
  for (const count of [64, 65, 80])
    for (const edns of [{}, opt(1232)]) {
      const { filter, lookups } = filterWith("refuse");
      const query = queryFor("exact.test", "A", edns);
      const all = Array.from({ length: count }, (_, at) => `203.0.113.${at}`);
      const alias = { type: "CNAME", name: "exact.test", data: "cdn.test" } as const;
      const upstream = () => responseTo(query, { answers: [alias, ...aRecords("cdn.test", 60, ...all)] });
      const reply = decodeResponse(
        await filter.answer({ query: toQuery(query), transport: "tcp" }, upstream),
      );
      assert.deepEqual(dataOf(reply), [...(lookups[0]?.addresses ?? []), "cdn.test"]);
      assert.equal(reply.answers?.length, 65);
      if (count > 64) assert.equal(reply.additionals?.length, edns.additionals?.length ?? 0);
    }
});
