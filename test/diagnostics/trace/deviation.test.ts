import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { TraceCause } from "../../../src/api/index.ts";
import { parseAddress } from "../../../src/core/index.ts";
import type { RuleMatch, TraceEvent } from "../../../src/diagnostics/trace/protocol/evidence.ts";
import { firstDeviation } from "../../../src/diagnostics/trace/verdict/deviation.ts";
import { pathOf } from "../../../src/diagnostics/trace/verdict/path.ts";
import { contextOf, type Evidence } from "../../../src/diagnostics/trace/verdict/trace-context.ts";
import { evaluateTrace } from "../../../src/diagnostics/trace/verdict/verdict.ts";
import { recordingOf } from "./recordings.ts";

const toContainer = "c d:7777";
const toExternal = "c 198.18.0.254:7777";
const local = parseAddress("192.0.2.1");
const remote = parseAddress("203.0.113.9");

function ruleWith(effect: RuleMatch["effect"]): RuleMatch {
  return { table: "ip vpn", chain: "divert", handle: 7, verdict: "accept", text: "third party", effect };
}

interface Tampering {
  /** The effect of the third-party rule. If unset, no such rule matches. */
  readonly effect?: RuleMatch["effect"];
  /** The container that has the rule. Defaults to the host. */
  readonly container?: string;
  /** Overrides for the packet as it enters and leaves the hook. */
  readonly before?: Partial<TraceEvent>;
  readonly after?: Partial<TraceEvent>;
  /** How the probe finally failed, if it did. */
  readonly cause?: TraceCause;
}

/** Passes a recorded probe through one hook, in a namespace that owns the address {@link local}. */
function deviationOf(evidence: Evidence, { effect, container = "", before, after, cause }: Tampering) {
  const ctx = contextOf(evidence);
  const found = ctx.namespaces.find((one) => one.container === container) ?? assert.fail(container);
  const routes = [
    { to: local, isLocal: true },
    { to: evidence.address, isLocal: false },
  ];
  const [sent] = pathOf(contextOf({ ...evidence, container: "c" }), "forward");
  assert.ok(sent);
  const start = { ...sent, ...before, ns: { ...found, routes }, rules: effect ? [ruleWith(effect)] : [] };
  const end = { ...start, ...after, rules: [] };
  return firstDeviation(ctx, [start, end], cause && { cause, verdict: "", advice: "" });
}

describe("third-party SNAT", () => {
  const masquerade = { effect: "nat", after: { source: local }, cause: "policy" } as const;

  it("is blamed when traffic between containers fails", () => {
    const { failure } = deviationOf(recordingOf(toContainer), masquerade) ?? assert.fail();
    assert.equal(failure.cause, "firewall");
    assert.match(
      failure.verdict,
      /^On node1, .* changes the source of the probe from \S+ to 192\.0\.2\.1\.$/,
    );
    assert.match(failure.advice, /`nft -a list chain ip vpn divert`/);
  });

  it("is blamed for masquerading tunnel packets", () => {
    const found = deviationOf(recordingOf(toExternal), { ...masquerade, before: { layer: "tunnel" } });
    assert.match(found?.failure.verdict ?? "", /changes the source of the tunnel packet/);
  });

  it("is blamed for outbound traffic only if the new source is not a local address", () => {
    assert.equal(deviationOf(recordingOf(toExternal), masquerade), undefined);
    assert.ok(deviationOf(recordingOf(toExternal), { ...masquerade, after: { source: remote } }));
  });

  it("is ignored if the probe succeeds or fails for an unrelated reason", () => {
    const evidence = recordingOf(toContainer);
    assert.equal(deviationOf(evidence, { effect: "nat", after: masquerade.after }), undefined);
    assert.equal(deviationOf(evidence, { ...masquerade, cause: "no-listener" }), undefined);
  });

  it("requires both a third-party rule and a changed source", () => {
    const evidence = recordingOf(toContainer);
    assert.equal(deviationOf(evidence, { ...masquerade, effect: undefined }), undefined);
    assert.equal(deviationOf(evidence, { ...masquerade, after: {} }), undefined);
  });
});

describe("a notrack rule", () => {
  const notrack = { effect: "conntrack", cause: "not-seen" } as const;

  it("is blamed when a container's probe is lost", () => {
    const found = deviationOf(recordingOf(toExternal), notrack);
    assert.match(found?.failure.verdict ?? "", /ip vpn divert overrides connection tracking for the probe/);
  });

  it("is ignored for tunnel packets, successful probes and unrelated failures", () => {
    const evidence = recordingOf(toExternal);
    assert.equal(deviationOf(evidence, { ...notrack, before: { layer: "tunnel" } }), undefined);
    assert.equal(deviationOf(evidence, { effect: "conntrack" }), undefined);
    assert.equal(deviationOf(evidence, { ...notrack, cause: "no-listener" }), undefined);
  });

  it("is blamed for a host's probe only if the target is a published port", () => {
    const evidence = { ...recordingOf(toExternal), container: "" };
    assert.equal(deviationOf(evidence, notrack), undefined);
    const report = evidence.nodes[0]?.report ?? assert.fail();
    report.proxyTarget = { address: remote, port: 80 };
    assert.ok(deviationOf(evidence, notrack));
  });
});

describe("a redirect that gets a reply", () => {
  const redirect = { effect: "nat", after: { destination: remote } } as const;

  it("leaves an external address reachable and names the rule", () => {
    const evidence = recordingOf(toExternal);
    const events = evidence.nodes[0]?.report?.namespaces[0]?.traceEvents ?? [];
    const outbound = events.filter(
      ({ direction, probe }) => direction === "forward" && probe === evidence.probe,
    );
    const at = outbound.findIndex(({ level, hook }) => level === "ip" && hook === "prerouting");
    (outbound[at] ?? assert.fail()).rules = [ruleWith("nat")];
    for (const event of outbound.slice(at + 1)) event.destination = remote;
    const { Reachable, OtherFindings } = evaluateTrace(evidence, false);
    assert.equal(Reachable, true);
    assert.match(OtherFindings.join(), /different server.*ip vpn divert redirects .* to 203\.0\.113\.9:7777/);
  });

  it("is a failure if the probe was meant for a container", () => {
    assert.equal(deviationOf(recordingOf(toContainer), redirect)?.mayBeIntended, false);
  });

  it("is a failure on a local port only if weft publishes that port", () => {
    const evidence = recordingOf(toExternal);
    const ofLocalPort = { ...redirect, before: { destination: local } };
    assert.equal(deviationOf(evidence, ofLocalPort), undefined);
    const report = evidence.nodes[0]?.report ?? assert.fail();
    report.proxyTarget = { address: remote, port: 80 };
    assert.equal(deviationOf(evidence, ofLocalPort)?.mayBeIntended, false);
  });

  it("is ignored for a container's own sidecar proxy and for tunnel packets, unlike one that fails", () => {
    const sidecar = { ...redirect, container: "c", after: { destination: local } };
    const tunnel = { ...redirect, before: { layer: "tunnel" } } as const;
    const evidence = recordingOf(toExternal);
    for (const tampering of [sidecar, tunnel]) {
      assert.equal(deviationOf(evidence, tampering), undefined);
      assert.equal(deviationOf(evidence, { ...tampering, cause: "no-listener" })?.mayBeIntended, false);
    }
  });
});
