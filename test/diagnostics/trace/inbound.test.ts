import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { evaluateAttempts, type InboundEvidence } from "../../../src/diagnostics/trace/verdict/inbound.ts";
import { repositoryDir } from "../../support/fixture-file.ts";
import { inboundCases, inboundSummary } from "./inbound-cases.ts";

/** Traces from real kernels. Regenerate with `WEFT_RECORD_TRACES=1 npm run test:full -- application/inbound`. */
const recorded: readonly { readonly name: string; readonly evidence?: InboundEvidence }[] = gunzipSync(
  readFileSync(join(repositoryDir(), "test/fixtures/inbound-traces.jsonl.gz")),
)
  .toString()
  .split("\n")
  .map((line) => JSON.parse(line));

function recordingOf(name: string): InboundEvidence {
  return structuredClone(recorded.find((one) => one.name === name)?.evidence ?? assert.fail(name));
}

for (const { name, expected, needsProbe } of inboundCases.filter(
  ({ waitSeconds }) => waitSeconds === undefined,
))
  test(`diagnoses an outside client: ${name}`, () => {
    const { trace, onward } = evaluateAttempts(recordingOf(name), false);
    assert.equal(onward !== undefined, needsProbe === true);
    if (!needsProbe) assert.match(inboundSummary(trace), expected);
  });

test("prefers a failing client to a working one, unless it could not be followed", () => {
  const evidence = recordingOf("a working port");
  const [working = assert.fail()] = evidence.attempts;
  const failing = { ...working, isAcked: false };
  assert.equal(evaluateAttempts({ ...evidence, attempts: [working, failing] }, false).trace.Reachable, true);
  for (const { traceEvents } of evidence.nodes.flatMap(({ report }) => report?.namespaces ?? []))
    traceEvents.push(...traceEvents.map((event) => ({ ...event, probe: 1 })));
  assert.equal(evaluateAttempts({ ...evidence, attempts: [working, failing] }, false).trace.Reachable, false);
});

test("does not blame a hop for events that are missing because the node was too busy", () => {
  const evidence = recordingOf("a reply that is lost outside");
  const [host = assert.fail(), ...containers] = evidence.nodes[0]?.report?.namespaces ?? [];
  for (const ns of containers) Object.assign(ns, { traceEvents: [], isSaturated: true });
  host.traceEvents = host.traceEvents.filter(({ direction }) => direction === "forward");
  assert.match(
    evaluateAttempts(evidence, false).trace.Verdict,
    /could not be followed: the node is too busy/,
  );
});
