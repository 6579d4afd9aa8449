// Checks how a trace weighs the application's own attempts against the connection that the user asked about.

import assert from "node:assert/strict";
import { test } from "node:test";
import { findingOf, TraceRequest } from "../../../../src/api/index.ts";
import { parseAddress } from "../../../../src/core/index.ts";
import { isolationOf } from "../../../../src/diagnostics/trace/application/container-state.ts";
import { diagnose } from "../../../../src/diagnostics/trace/application/diagnose.ts";
import { backendFinding } from "../../../../src/diagnostics/trace/application/follow-request.ts";
import { attemptsRpc, stateRpc } from "../../../../src/diagnostics/trace/protocol/application-rpcs.ts";
import type { FailedAttempt } from "../../../../src/policy/index.ts";
import { type Network, type Sent, simulate } from "../simulated-nodes.ts";
import { summaryOf } from "../trace-lab.ts";

const [once, repeated] = [
  { count: 1, sinceFirstMs: 2000, sinceLastMs: 2000 },
  { count: 20, sinceFirstMs: 60_000, sinceLastMs: 2000 },
];
const refused = (port: number, counts: typeof once): FailedAttempt => ({
  outcome: "refused",
  address: parseAddress("192.0.2.9"),
  port,
  ...counts,
});
/** Only connections to 7777 work. */
const loses: NonNullable<Network["loses"]> = ({ port }) =>
  port !== undefined && port !== 7777 && "underlay drops tunnel traffic";
const target = { To: "b", Port: 7777 };

const running = {
  ...{ container: "a", engine: "weft", status: "running", networks: ["app"], failed: [], errors: [] },
  ...{ sinceProbesMs: [], addresses: ["10.0.0.2"], ports: [], published: [] },
};

async function diagnoseIn(
  report: (call: number) => object,
  request: object = {},
  { state, ...network }: Network & { readonly state?: object } = {},
) {
  let calls = 0;
  const { deps, legs, sent } = simulate({
    isManager: false,
    loses,
    answers: (rpc) => {
      if (rpc === stateRpc) return [{ ...running, ...state }];
      return rpc === attemptsRpc
        ? [{ ageMs: 3_600_000, failed: [], peers: [], ...report(calls++) }]
        : undefined;
    },
    ...network,
  });
  const trace = await diagnose(deps, TraceRequest.parse({ From: "a", ...request }));
  return { legs, sent, summary: `${trace.Cause ?? "ok"} ${summaryOf(trace)}` };
}

const unattributed = { count: 1, sinceMs: 0 };
const cases: Readonly<Record<string, readonly [report: object, request: object, expected: RegExp]>> = {
  "reports an application without failures": [{}, {}, /^ok .* a has no failing/],
  "probes what the application is failing to reach": [
    { failed: [refused(81, once)] },
    {},
    /^underlay .*a failed to connect to 192.0.2.9:81 \(refused; 2 seconds ago\)\. /,
  ],
  "fails for a server that flaps, although the probe gets through": [
    { failed: [{ ...refused(7777, repeated), isIntermittent: true }] },
    {},
    /^app-failing .* only some of the time/,
  ],
  "says so if a failure is over": [{ failed: [refused(7777, repeated)] }, {}, /^ok .* That works now/],
  "asks for another attempt if it has missed the destination": [
    { unattributed },
    {},
    /^app-failing .* Repeat the action/,
  ],
  "fails a working target while the application keeps failing elsewhere": [
    { failed: [refused(81, repeated)] },
    target,
    /^app-failing .*a failed to connect to 192.0.2.9:81 .* a probe to b:7777 works/,
  ],
  "only mentions a single unrelated failure": [
    { failed: [refused(81, once)] },
    target,
    /^ok .*a can reach b .* a failed to connect to 192.0.2.9:81/,
  ],
  "qualifies a success after a failure without a destination": [
    { unattributed },
    target,
    /^ok .*a can reach b .* a recently failed to open a connection/,
  ],
};
for (const [title, [report, request, expected]] of Object.entries(cases))
  test(title, async () => assert.match((await diagnoseIn(() => report, request)).summary, expected));

test("believes the application if it goes on failing although the probe works", async () => {
  const { summary } = await diagnoseIn(
    (call) => ({ failed: [refused(7777, { ...once, count: 1 + call })] }),
    target,
  );
  assert.match(summary, /^app-failing .* It is still failing, although a probe/);
});

test("waits for another attempt if it has missed the destination", async () => {
  const { summary } = await diagnoseIn((call) =>
    call < 3 ? { unattributed } : { failed: [refused(81, once)] },
  );
  assert.match(summary, /^underlay /);
});

test("does not report that all is well under a runtime whose connections it can't observe", async () => {
  const under = async (runtime: string) =>
    (await diagnoseIn(() => ({}), {}, { state: { isolatedBy: isolationOf(runtime) } })).summary;
  assert.match(await under("runsc"), /^not-seen .* it runs under gVisor/);
  assert.match(await under("io.containerd.kata.v2"), /^not-seen .* it runs under Kata/);
  assert.match(await under("runc"), /^ok /);
});

const web = { ports: [{ port: 8000, address: "10.0.0.2" }] };
const responding = (http: object): Network => ({
  loses: () => false,
  replies: ({ request }) => request !== undefined && { http: { timings: {}, bodyBytes: 0, ...http } },
});

test("judges a replica by one request, and sends none to a database", async () => {
  for (const [http, expected] of [
    ...[200, 302, 401, 404].map(
      (status) => [{ status }, RegExp(`^ok .* GET / with HTTP ${status}`)] as const,
    ),
    [{ status: 503 }, /^http .* responded with HTTP 503/],
    [{ failure: { phase: "FirstByte" } }, /^http .* timed out/],
  ] as const) {
    const { summary, sent } = await diagnoseIn(() => ({}), {}, { state: web, ...responding(http) });
    assert.match(summary, expected);
    assert.equal(sent.filter(({ request }) => request).length, 1);
  }
  const state = { ports: [{ port: 5432, address: "10.0.0.2" }] };
  const { summary, sent } = await diagnoseIn(() => ({}), {}, { state, loses: () => false });
  assert.match(summary, /^ok .* Port 5432 accepts connections/);
  assert.ok(sent.every(({ request }) => request === undefined));
});

test("fails a replica that hangs up on a request, but not one that speaks another protocol", async () => {
  const after = async (failure: object) =>
    (
      await diagnoseIn(
        () => ({}),
        {},
        { state: web, ...responding({ failure: { phase: "FirstByte", ...failure } }) },
      )
    ).summary;
  assert.match(await after({ error: "socket hang up" }), /^http .* socket hang up/);
  assert.match(await after({ error: "Expected HTTP/", isGarbled: true }), /^ok .* doesn't speak HTTP/);
});

test("forgives a working server an attempt that failed only while it was starting", async () => {
  const report = () => ({
    ageMs: 62_000,
    failed: [refused(81, { count: 1, sinceFirstMs: 60_000, sinceLastMs: 60_000 })],
  });
  const network = {
    ...responding({ status: 200 }),
    loses: (probe: Sent) => probe.port === 81 && loses(probe),
  };
  assert.match(
    (await diagnoseIn(report, {}, { state: web, ...network })).summary,
    /^ok .* failed to connect/,
  );
  assert.match((await diagnoseIn(report, {}, network)).summary, /^underlay /);
});

test("reports the listed problems of the application, and no others", async () => {
  const withProblem = async (subject: string, node: string) => {
    const entry = findingOf("container/crash-loop", subject, {}, ["problem", "keeps restarting"]);
    const problems = [{ ...entry, Since: "", Nodes: [node], Services: [] }];
    return (await diagnoseIn(() => ({}), {}, { problems })).summary;
  };
  assert.match(await withProblem("a", "node1"), /^app-failing .* Container a: keeps restarting/);
  assert.match(await withProblem("a", "node2"), /^ok /);
  assert.match(await withProblem("b", "node1"), /^ok /);
});

test("reports a crash loop rather than the port that a restart has closed", async () => {
  const state = { ports: [{ port: 8000 }] };
  for (const [reason, Args, Services] of [
    ["service/crash-loop", { task: "a.1" }, ["a"]],
    ["container/crash-loop", {}, []],
  ] as const) {
    const problems = [
      {
        ...findingOf(reason, "a", Args, ["problem", "keeps restarting"]),
        Since: "",
        Nodes: ["node1"],
        Services: [...Services],
      },
    ];
    const { summary } = await diagnoseIn(() => ({}), {}, { state, problems });
    assert.match(summary, /^\S+ \S+ (Service|Container) a:? keeps restarting/);
  }
});

test("fails a working target only for a recurring error about it", async () => {
  const withError = async (text: string) => {
    const errors = [{ text, kind: "message", agesMs: [1000, 6000, 11_000] }];
    return (await diagnoseIn(() => ({}), target, { state: { errors } })).summary;
  };
  assert.match(await withError("Error: b:7777 said no"), /^app-failing .* keeps logging an error/);
  assert.match(await withError("Error: c:5432 refused"), /^ok .* doesn't name this server/);
});

test("waits for an application that logs errors to connect to its server again", async () => {
  const state = { errors: [{ text: "Error: write EPIPE", kind: "message", agesMs: [1000, 6000, 11_000] }] };
  const report = (call: number) => ({ peers: call < 2 ? [] : [{ address: "192.0.2.9", port: 7777 }] });
  const { summary } = await diagnoseIn(report, {}, { state, replies: () => ({ parting: "-DENIED" }) });
  assert.match(summary, /^not-accepting .* "-DENIED".* write EPIPE/);
});

test("quotes a server that sends an error and hangs up, but accepts one that only greets", async () => {
  const after = async (parting: string) =>
    (await diagnoseIn(() => ({}), target, { replies: () => ({ parting }) })).summary;
  assert.match(
    await after("-DENIED protected mode"),
    /^not-accepting .* after sending "-DENIED protected mode"/,
  );
  assert.match(await after("Sat Jan 9"), /^ok /);
});

test("probes a destination that a node reports only from that node", async () => {
  const { deps, legs } = simulate({
    isManager: false,
    replies: ({ request }) => request !== undefined && { http: { timings: {}, status: 502, bodyBytes: 0 } },
    answers: (rpc) =>
      rpc === attemptsRpc ? [{ ageMs: 0, failed: [refused(7777, repeated)], peers: [] }] : undefined,
  });
  await diagnose(deps, TraceRequest.parse({ From: "a", ...target, Http: { Path: "/", TLS: false } }));
  assert.deepEqual(legs, ["node1 to b", "node2 to 192.0.2.9"]);
});

test("follows a server error to the backend that the server used, unless it used several", async () => {
  const summaryWith = async (...addresses: string[]) => {
    const peers = addresses.map((address) => ({ address, port: 7777 }));
    let calls = 0;
    const { deps } = simulate({
      isManager: false,
      replies: ({ request }) => request !== undefined && { http: { timings: {}, status: 500, bodyBytes: 0 } },
      answers: (rpc) =>
        rpc === attemptsRpc ? [{ ageMs: 0, failed: [], peers: calls++ < 3 ? peers : [] }] : undefined,
    });
    const request = TraceRequest.parse({ From: "a", ...target, Http: { Path: "/", TLS: false } });
    return (await diagnose(deps, request)).Verdict;
  };
  assert.match(await summaryWith("192.0.2.9"), /HTTP 500 .* b connected to .* at 192.0.2.9:7777\.$/);
  assert.match(await summaryWith("192.0.2.9", "192.0.2.10"), /HTTP 500 Internal Server Error\.$/);
});

test("says what a backend's own response means for its proxy", () => {
  const hint = (http: object, speaksTls = false) =>
    backendFinding("proxy", { timings: {}, bodyBytes: 0, ...http }, speaksTls);
  assert.match(hint({ status: 400 }, true).Found, /speaks HTTPS/);
  assert.match(hint({ status: 200 }).Advice, /http rather than https/);
  assert.match(hint({ status: 200, timings: { FirstByte: 6000 } }).Found, /only after 6.0 s/);
  assert.match(hint({ failure: { phase: "FirstByte" } }).Found, /does not respond/);
  const notHttp = hint({ failure: { phase: "FirstByte", error: "socket hang up" } });
  assert.match(notHttp.Found, /normal for FastCGI/);
  assert.equal(notHttp.Advice, "");
  assert.match(hint({ status: 500 }).Found, /itself responds with HTTP 500/);
});

test("never repeats a slow request, which could tie up the server's workers", async () => {
  for (const http of [{ status: 504 }, { failure: { phase: "FirstByte" } }] as const) {
    const { deps, sent } = simulate({
      isManager: false,
      replies: ({ request }) => request !== undefined && { http: { timings: {}, bodyBytes: 0, ...http } },
      answers: (rpc) =>
        rpc === attemptsRpc
          ? [{ ageMs: 0, failed: [], peers: [{ address: "192.0.2.9", port: 7777 }] }]
          : undefined,
    });
    const trace = await diagnose(
      deps,
      TraceRequest.parse({ From: "a", ...target, Http: { Path: "/report", TLS: false } }),
    );
    assert.match(trace.Verdict, /That server does not respond to the request in time/);
    assert.equal(sent.filter(({ request }) => request?.Path === "/report").length, 1);
  }
});
