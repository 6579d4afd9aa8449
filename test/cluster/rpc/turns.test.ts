import assert from "node:assert/strict";
import { test } from "node:test";
import { createSigningRequest, keyFingerprint } from "../../../src/cluster/certificates/index.ts";
import { createSessionDeps, NodeSession } from "../../../src/cluster/manager/node-session.ts";
import { serverRoutes } from "../../../src/cluster/manager/serve-manager.ts";
import { Turns } from "../../../src/cluster/rpc/turns.ts";
import { systemClock } from "../../../src/core/index.ts";
import { reportTasks } from "../../../src/services/manager/routes.ts";
import { front, heartbeat, join, nodeInfo, withManager } from "../manager/manager-fixture.ts";

test("a holder has 64 open requests at most, and other holders do not wait for them", async () => {
  const turns = new Turns();
  const held = new AbortController();
  const hold = () => new Promise<void>((resolve) => held.signal.addEventListener("abort", () => resolve()));
  let done = 0;
  const count = async () => done++;
  const open = [turns.run("greedy", hold), ...Array.from({ length: 63 }, () => turns.run("greedy", count))];
  await assert.rejects(turns.run("greedy", count), { code: "QUOTA_EXCEEDED" });
  assert.equal(await turns.run("modest", count), 0);
  held.abort();
  await Promise.all(open);
  await Promise.all(Array.from({ length: 64 }, () => turns.run("greedy", count)));
  assert.equal(done, 128);
});

test("every request of a node that writes or signs needs the node's turn, except a heartbeat", () =>
  withManager(async (server) => {
    const { manager } = server;
    const { node, credentials } = await join(server, 1);
    const { id } = await manager.createNetwork({ ...front, subnets: [{ subnet: "10.0.0.0/24" }] });
    const { request } = await createSigningRequest();
    const parts = createSessionDeps(
      manager,
      systemClock,
      { warn: () => {} },
      () => new AbortController().signal,
    );
    const peer = { id: node, key: keyFingerprint(credentials.certificate) };
    const session = new NodeSession(parts, { source: "127.0.0.1", peer: () => peer });
    await session.admitNode({ token: "", bodyBytes: 0 });
    for (const holder of [`${node} at home 0`, "joiner at 127.0.0.1"])
      for (let i = 0; i < 64; i++) void parts.turns.run(holder, () => new Promise(() => {}));
    const wanted = { Subnet: "10.0.0.0/24", Kept: [], Chosen: [], Count: 1, Recall: false, Revision: 0 };
    const ask = async ({ path }: { readonly path: string }, body: unknown) =>
      serverRoutes(manager.features)
        .find((route) => route.path === path)
        ?.run(session, { reference: "", query: undefined, body, signal: AbortSignal.abort() });
    const requests: Readonly<Record<string, () => Promise<unknown>>> = {
      join: () => session.join({ SigningRequest: request, Node: nodeInfo(2) }),
      renew: () => session.renew(request),
      shutdownNotice: () => session.shutdownNotice({ Run: heartbeat.Run, Reason: "restart", Endpoints: [] }),
      update: () => session.update(nodeInfo(1)),
      leave: () => session.leave(false),
      assignAddresses: () => session.assignAddresses(id, wanted),
      reportTasks: () => ask(reportTasks, { Tasks: [], ClosedPorts: [] }),
      answer: () => session.respond({ Question: node, Items: [], Last: true }),
    };
    for (const [name, request] of Object.entries(requests))
      await assert.rejects(async () => request(), /this node already has 64 pending requests/, name);
    await session.heartbeat(heartbeat);
  }));

test("a machine with a token joins 30 times at once, and then once in five seconds", () =>
  withManager(async ({ manager }) => {
    let now = 0;
    const clock = { ...systemClock, monotonic: () => now };
    const parts = createSessionDeps(manager, clock, { warn: () => {} }, () => new AbortController().signal);
    const admitted = async (source: string) => {
      const session = new NodeSession(parts, {
        source,
        peer: () => assert.fail("a joiner has no certificate"),
      });
      const head = { token: manager.authority.joinToken("worker"), bodyBytes: 0 };
      const results = await Promise.allSettled(Array.from({ length: 40 }, () => session.admitJoiner(head)));
      return results.filter(({ status }) => status === "fulfilled").length;
    };
    assert.equal(await admitted("192.0.2.7"), 30);
    now += 10_000;
    assert.deepEqual([await admitted("192.0.2.7"), await admitted("192.0.2.8")], [2, 30]);
  }));
