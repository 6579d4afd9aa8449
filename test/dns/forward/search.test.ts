import assert from "node:assert/strict";
import { test } from "node:test";
import type { RecordType } from "dns-packet";
import { withSearch } from "../../../src/dns/forward/search.ts";
import { dataOf, decodeResponse, opt, queryFor } from "../samples.ts";
import { aRecords, asking, type ResponseParts, responseTo } from "./upstream-samples.ts";

/** The answers of an upstream server, by name. All other names do not exist. */
const zone: Readonly<Record<string, ResponseParts>> = {
  "db.other.weft.internal": { answers: aRecords("db.other.weft.internal", 5, "10.9.0.2") },
  "kafka0.company": { answers: aRecords("kafka0.company", 60, "10.0.0.70") },
  "kafka0.example.org": { answers: aRecords("kafka0.example.org", 60, "10.0.0.71") },
  "later.example.org": { answers: aRecords("later.example.org", 60, "10.0.0.72") },
  printer: { answers: aRecords("printer", 60, "192.168.1.9") },
  "printer.company": { answers: aRecords("printer.company", 60, "10.0.0.73") },
  dev: {}, // a top-level domain without an address
  "dev.company": { answers: aRecords("dev.company", 60, "10.0.0.74") },
  refused: { rcode: 2 },
  "refused.company": { answers: aRecords("refused.company", 60, "10.0.0.75") },
  "many.company": {
    answers: aRecords("many.company", 60, ...Array.from({ length: 60 }, (_, i) => `10.0.1.${i}`)),
  },
};

/** Forwards a query with the search domains `company` and `example.org`. Returns the reply and the names asked for. */
async function search(name: string, type: RecordType = "A", asked: string[] = []) {
  const forward = withSearch(
    ({ query }) => {
      const { name: key, type: wanted, bytes } = query.question;
      asked.push(key);
      const message = queryFor("x", "A");
      const whole = Buffer.concat([message.subarray(0, 12), bytes]);
      const parts = zone[key] ?? { rcode: 3 };
      return responseTo(whole, wanted === 1 ? parts : { rcode: parts.rcode ?? 0 });
    },
    ["company", ".", "other.weft.internal", "example.org"],
  );
  return decodeResponse(await forward({ query: asking(queryFor(name, type)), transport: "udp" }));
}

test("a name without a dot is looked up in the search domains if it has no address", async () => {
  const cases: readonly (readonly [name: string, rcode: string, data: readonly string[], asked: number])[] = [
    ["KAFKA0", "NOERROR", ["10.0.0.70", "kafka0.company"], 2],
    ["later", "NOERROR", ["10.0.0.72", "later.example.org"], 3],
    ["dev", "NOERROR", ["10.0.0.74", "dev.company"], 2],
    ["refused", "NOERROR", ["10.0.0.75", "refused.company"], 2],
    ["printer", "NOERROR", ["192.168.1.9"], 1],
    ["nobody", "NXDOMAIN", [], 3],
    ["db", "NXDOMAIN", [], 3], // the host's server is never asked for a name of weft's domain
    ["nobody.company", "NXDOMAIN", [], 1],
  ];
  for (const [name, rcode, data, count] of cases) {
    const asked: string[] = [];
    const reply = await search(name, "A", asked);
    assert.deepEqual([reply.rcode, dataOf(reply).map((one) => one.toLowerCase())], [rcode, data], name);
    assert.equal(asked.length, count, `${name}: ${asked.join(" ")}`);
    assert.equal(reply.questions?.[0]?.name, name);
  }
});

test("the answer names the domain in which the name was found, as an alias", async () => {
  const { answers = [], id, flag_aa } = await search("kafka0");
  assert.deepEqual([id, flag_aa], [4711, false]);
  assert.deepEqual(
    answers.map(({ name, type }) => `${name} ${type}`),
    ["kafka0 CNAME", "kafka0.company A"],
  );
});

test("a name that exists in a search domain without an IPv6 address gets an empty answer, not NXDOMAIN", async () => {
  const { rcode, answers } = await search("kafka0", "AAAA");
  assert.deepEqual([rcode, answers?.map(({ type }) => type)], ["NOERROR", ["CNAME"]]);
});

test("a long answer is truncated to the size that the client accepts", async () => {
  const { flag_tc, answers = [] } = await search("many");
  assert.deepEqual([flag_tc, answers.length < 60, answers.length > 20], [true, true, true]);
});

test("other types are not searched, and nothing is if there are no search domains", async () => {
  const asked: string[] = [];
  await search("nobody", "MX", asked);
  assert.deepEqual(asked, ["nobody"]);
  const forward = () => undefined;
  assert.equal(withSearch(forward, ["."]), forward);
});

test("the search ends if forwarding was cancelled", async () => {
  let queries = 0;
  const forward = withSearch(() => {
    queries++;
    return queries === 1 ? responseTo(queryFor("x"), { rcode: 3 }) : undefined;
  }, ["company", "example.org"]);
  const request = { query: asking(queryFor("x", "A", opt(1232))), transport: "udp" } as const;
  assert.deepEqual([await forward(request), queries], [undefined, 2]);
});
