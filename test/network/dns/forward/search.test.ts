import assert from "node:assert/strict";
import { test } from "node:test";
import type { RecordType } from "dns-packet";
import { withSearch } from "../../../../src/network/dns/forward/search.ts";
import { dataOf, decodeResponse, opt, queryFor } from "../samples.ts";
import { aRecords, type ResponseParts, responseTo, toQuery } from "./upstream-samples.ts";

/** Upstream responses by name. Any other name gets NXDOMAIN. */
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

/** Resolves with search domains `company` and `example.org`, logging upstream queries in `queried`. */
async function search(name: string, type: RecordType = "A", queried: string[] = []) {
  const forward = withSearch(
    ({ query }) => {
      const { name: key, type: wanted, bytes } = query.question;
      queried.push(key);
      const message = queryFor("x", "A");
      const whole = Buffer.concat([message.subarray(0, 12), bytes]);
      const parts = zone[key] ?? { rcode: 3 };
      return responseTo(whole, wanted === 1 ? parts : { rcode: parts.rcode ?? 0 });
    },
    ["company", ".", "other.weft.internal", "example.org"],
  );
  return decodeResponse(await forward({ query: toQuery(queryFor(name, type)), transport: "udp" }));
}

test("tries the search domains when a single-label name has no address", async () => {
  const cases: readonly (readonly [name: string, rcode: string, data: readonly string[], asked: number])[] = [
    ["KAFKA0", "NOERROR", ["10.0.0.70", "kafka0.company"], 2],
    ["later", "NOERROR", ["10.0.0.72", "later.example.org"], 3],
    ["dev", "NOERROR", ["10.0.0.74", "dev.company"], 2],
    ["refused", "NOERROR", ["10.0.0.75", "refused.company"], 2],
    ["printer", "NOERROR", ["192.168.1.9"], 1],
    ["nobody", "NXDOMAIN", [], 3],
    ["db", "NXDOMAIN", [], 3], // weft.internal names are never sent upstream
    ["nobody.company", "NXDOMAIN", [], 1],
  ];
  for (const [name, rcode, data, count] of cases) {
    const queried: string[] = [];
    const reply = await search(name, "A", queried);
    assert.deepEqual([reply.rcode, dataOf(reply).map((one) => one.toLowerCase())], [rcode, data], name);
    assert.equal(queried.length, count, `${name}: ${queried.join(" ")}`);
    assert.equal(reply.questions?.[0]?.name, name);
  }
});

test("returns a CNAME to the name found in the search domain", async () => {
  const { answers = [], id, flag_aa } = await search("kafka0");
  assert.deepEqual([id, flag_aa], [4711, false]);
  assert.deepEqual(
    answers.map(({ name, type }) => `${name} ${type}`),
    ["kafka0 CNAME", "kafka0.company A"],
  );
});

test("returns no address and no error for an AAAA query on an IPv4-only name in a search domain", async () => {
  const { rcode, answers } = await search("kafka0", "AAAA");
  assert.deepEqual([rcode, answers?.map(({ type }) => type)], ["NOERROR", ["CNAME"]]);
});

test("truncates a large answer to the client's size limit", async () => {
  const { flag_tc, answers = [] } = await search("many");
  assert.deepEqual([flag_tc, answers.length < 60, answers.length > 20], [true, true, true]);
});

test("applies search domains only to address queries", async () => {
  const queried: string[] = [];
  await search("nobody", "MX", queried);
  assert.deepEqual(queried, ["nobody"]);
  const forward = () => undefined;
  assert.equal(withSearch(forward, ["."]), forward);
});

test("stops trying search domains when the lookup is canceled", async () => {
  let queries = 0;
  const forward = withSearch(() => {
    queries++;
    return queries === 1 ? responseTo(queryFor("x"), { rcode: 3 }) : undefined;
  }, ["company", "example.org"]);
  const request = { query: toQuery(queryFor("x", "A", opt(1232))), transport: "udp" } as const;
  assert.deepEqual([await forward(request), queries], [undefined, 2]);
});
