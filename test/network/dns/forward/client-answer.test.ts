import assert from "node:assert/strict";
import { test } from "node:test";
import type { Packet, RecordType } from "dns-packet";
import { encodeClientAnswer } from "../../../../src/network/dns/forward/client-answer.ts";
import {
  readUpstreamReply,
  type UpstreamAnswer,
} from "../../../../src/network/dns/forward/upstream-answer.ts";
import { upstreamQuestion } from "../../../../src/network/dns/forward/upstream-question.ts";
import { decodeResponse, opt, queryFor } from "../samples.ts";
import { aRecords, type ResponseParts, responseTo, soaRecord, toQuery } from "./upstream-samples.ts";

/** Builds a parsed upstream response to a query for `name`. */
function upstream(name: string, parts: ResponseParts, type: RecordType = "A"): UpstreamAnswer {
  const query = queryFor(name, type);
  const reply = readUpstreamReply(responseTo(query, parts), upstreamQuestion(toQuery(query)), 4711);
  if (reply.kind !== "answer") throw new Error(reply.kind);
  return reply;
}

function relayed(answer: UpstreamAnswer, name: string, more: Packet = {}, age = 0, limit = 512) {
  const query = toQuery(queryFor(name, "A", { id: 99, ...more }));
  const message = encodeClientAnswer(query, answer, age, limit);
  assert.ok(message.length <= limit);
  return decodeResponse(message);
}

test("rewrites an upstream response to match the client's query ID, name case and flags", () => {
  const answer = upstream("web.example.org", {
    rcode: 0,
    flags: 0x0400,
    answers: aRecords("x.org", 60, "192.0.2.1"),
  });
  const response = relayed(answer, "wEb.eXample.org", { flags: 0x0110 });
  assert.equal(response.id, 99);
  assert.equal(response.questions?.[0]?.name, "wEb.eXample.org");
  const { flag_qr, flag_aa, flag_tc, flag_rd, flag_ra, flag_cd } = response;
  assert.deepEqual(
    [flag_qr, flag_aa, flag_tc, flag_rd, flag_ra, flag_cd],
    [true, false, false, true, true, true],
  );
  assert.deepEqual(
    response.answers,
    aRecords("x.org", 60, "192.0.2.1").map((one) => ({ ...one, flush: false })),
  );
  assert.equal(relayed(answer, "web.example.org", { flags: 0 }).flag_rd, false);
});

test("TTLs decrease with the age of the answer, down to 0", () => {
  const parts = {
    answers: [...aRecords("web", 60, "192.0.2.1"), ...aRecords("web", 10, "192.0.2.2")],
    authorities: [soaRecord("web", 0x90000000, 5)],
  };
  const ttls = (age: number) => {
    const { answers = [], authorities = [] } = relayed(upstream("web", parts), "web", {}, age);
    return [...answers, ...authorities].map((record) => ("ttl" in record ? record.ttl : undefined));
  };
  assert.deepEqual(ttls(0), [60, 10, 0]);
  assert.deepEqual(ttls(9), [51, 1, 0]);
  assert.deepEqual(ttls(30), [30, 0, 0]);
});

test("sets the AD (authenticated data) flag only if the client asked for it", () => {
  const signed = upstream("web", { flags: 0x0020, answers: aRecords("web", 60, "192.0.2.1") });
  const unsigned = upstream("web", { answers: aRecords("web", 60, "192.0.2.1") });
  const table: readonly (readonly [answer: UpstreamAnswer, more: Packet, ad: boolean])[] = [
    [signed, {}, false],
    [signed, { flags: 0x0120 }, true],
    [signed, opt(1232, { flags: 0x8000 }), true],
    [signed, opt(1232), false],
    [unsigned, { flags: 0x0120 }, false],
  ];
  for (const [answer, more, ad] of table) assert.equal(relayed(answer, "web", more).flag_ad, ad);
});

test("a response's EDNS settings follow the client's query, not the upstream's reply", () => {
  const answer = upstream("web", { answers: aRecords("web", 60, "192.0.2.1") });
  assert.equal(relayed(answer, "web").additionals?.length, 0);
  const [record] = relayed(answer, "web", opt(4096, { flags: 0x8000 })).additionals ?? [];
  assert.equal(record?.type === "OPT" && record.udpPayloadSize, 1232);
  assert.equal(record?.type === "OPT" && record.flag_do, true);
});

test("truncates an oversized response by dropping trailing records", () => {
  const many = (count: number, name = "web") =>
    aRecords(name, 60, ...Array.from({ length: count }, (_, i) => `192.0.2.${i}`));
  const a = 19; // 5 bytes for the name, 10 fixed bytes, 4 bytes of data
  const table: readonly (readonly [
    why: string,
    parts: ResponseParts,
    sections: readonly [number, number, number],
    truncated: boolean,
  ])[] = [
    ["all", { answers: many(10), authorities: many(2), additionals: many(3) }, [10, 2, 3], false],
    [
      "without additional",
      { answers: many(20), authorities: many(2), additionals: many(8) },
      [20, 2, 0],
      false,
    ],
    ["without authority", { answers: many(24), authorities: many(8) }, [24, 0, 0], false],
    ["without some answers", { answers: many(40) }, [Math.floor((512 - 21) / a), 0, 0], true],
    ["without the only section", { rcode: 3, authorities: many(40) }, [0, 0, 0], true],
  ];
  for (const [why, parts, sections, truncated] of table) {
    const response = relayed(upstream("web", parts), "web");
    const { answers, authorities, additionals } = response;
    assert.deepEqual([answers?.length, authorities?.length, additionals?.length], sections, why);
    assert.equal(response.flag_tc, truncated, why);
    const whole = relayed(upstream("web", parts), "web", opt(65_535), 0, 65_535);
    assert.deepEqual([whole.flag_tc, whole.answers?.length], [false, parts.answers?.length ?? 0], why);
  }
});

test("leaves room for the EDNS record when truncating a response", () => {
  const answer = upstream("web", {
    answers: aRecords("web", 60, ...Array.from({ length: 40 }, (_, i) => `192.0.2.${i}`)),
  });
  const response = relayed(answer, "web", opt(512));
  assert.deepEqual([response.flag_tc, response.additionals?.length], [true, 1]);
});
