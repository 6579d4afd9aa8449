import assert from "node:assert/strict";
import { test } from "node:test";
import { parseMac } from "../../../src/core/index.ts";
import type { DriftedObject } from "../../../src/diagnostics/trace/protocol/evidence.ts";
import type { Evidence } from "../../../src/diagnostics/trace/verdict/trace-context.ts";
import { evaluateTrace, needsDriftCheck } from "../../../src/diagnostics/trace/verdict/verdict.ts";
import { recorded, recordingOf } from "./recordings.ts";

const link = { description: "a link deleted", area: "links" } as const;
/** A probe from `a` on node1 to `b` on node2 that vanishes on node2. */
const lostOnNode2 = "the receiver's tunnel is down";

/** Diagnoses a probe with the given drift on each node, by name. The check fails on nodes that aren't listed. */
function traceWith(evidence: Evidence, byName: Readonly<Record<string, readonly DriftedObject[]>>) {
  const drift = Object.fromEntries(evidence.nodes.map(({ id, name }) => [id, byName[name]]));
  return evaluateTrace({ ...evidence, drift }, false);
}

test("a definite cause neither waits for the drift check nor mentions drift", () => {
  const everything = (["links", "routing", "rules"] as const).map((area) => ({ ...link, area }));
  for (const name of [
    "no listener",
    "closed port on an external host",
    "unresponsive external host",
    "service with no tasks",
    "third-party firewall with a drop policy",
    "third-party NAT rule",
    "target IP on another network",
    "a network without IPv6",
    "underlay drops tunnel traffic",
  ]) {
    const evidence = recordingOf(name);
    assert.equal(needsDriftCheck(evidence), false, name);
    assert.doesNotMatch(JSON.stringify(traceWith(evidence, {})), /drift/, name);
    assert.doesNotMatch(JSON.stringify(traceWith(evidence, { node1: everything })), /drift/, name);
  }
});

test("prefers the drift of the node that lost the packet", () => {
  const evidence = recordingOf(lostOnNode2);
  assert.match(traceWith(evidence, { node1: [link], node2: [link] }).Advice, /--repair` on node2,/);
  assert.match(traceWith(evidence, { node1: [link], node2: [] }).Advice, /--repair` on node1,/);
});

test("ignores drift that is not on the packet's path, or that could not have lost it", () => {
  for (const [subject, cause] of [
    [{ container: "b" }, "drift"],
    [{ container: "a" }, "not-seen"], // the source has this name, but on another node
    [{ network: "app" }, "drift"],
    [{ network: "far" }, "not-seen"],
    [{ mac: parseMac("02:00:00:00:00:99") }, "not-seen"],
    [{ area: "rules" }, "not-seen"],
  ] as const) {
    const drift = { node1: [], node2: [{ ...link, ...subject }] };
    const { Cause, OtherFindings } = traceWith(recordingOf(lostOnNode2), drift);
    assert.deepEqual([Cause, OtherFindings], [cause, []], JSON.stringify(subject));
  }
});

test("ignores the drift of a node that only runs another backend", () => {
  const evidence = recordingOf("missing VIP");
  const rules = [{ ...link, area: "rules" }] as const;
  assert.notEqual(traceWith(evidence, { node1: [], node2: rules, node3: rules }).Cause, "drift");
});

test("says that the drift check failed if it could have explained the loss", () => {
  for (const { name, evidence } of recorded)
    if (evaluateTrace(evidence, false).Cause === "drift")
      assert.match(traceWith(evidence, {}).OtherFindings.join(), /The drift check on node\d failed/, name);
});
