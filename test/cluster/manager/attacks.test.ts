import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { check } from "../../../src/api/http/request-validation.ts";
import { createSigningRequest, signRequest } from "../../../src/cluster/certificates/index.ts";
import { RejectionLog } from "../../../src/cluster/manager/rejection-log.ts";
import { JoinRequest, protocolVersion, RecordsRequest } from "../../../src/cluster/protocol.ts";
import { joinCluster } from "../../../src/cluster/rpc/manager-client.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { systemClock, WeftError } from "../../../src/core/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { parseConstraint } from "../../../src/services/model/constraints.ts";
import { TaskReports } from "../../../src/services/model/protocol.ts";
import { TestClock } from "../../network/cnm/deterministic.ts";
import {
  clientDeps,
  clientFor,
  front,
  frozenClock,
  heartbeat,
  join,
  nodeInfo,
  rawCall,
  rawConnection,
  withManager,
} from "./manager-fixture.ts";

const routes = [...Object.values(managerRoutes), ...(serviceFeature.routes ?? [])];

const addresses = { Subnet: "10.56.0.0/24", Kept: [], Chosen: [], Count: 1, Recall: false };
const many = (count: number) => new Array(count).fill("10.56.0.9");

/** Worker requests as [route, body, expected error code, reference]. The default reference is valid. */
const requests: readonly (readonly [string, unknown, string, string?])[] = [
  ["assign-addresses", addresses, "NETWORK_NOT_FOUND", "../nodes"],
  ["assign-addresses", addresses, "NETWORK_NOT_FOUND", "\0é"],
  ["assign-addresses", addresses, "RESPONSE_LOST", "x".repeat(600)],
  ["__proto__", {}, "ROUTE_NOT_FOUND"],
  ["assign-addresses", { ...addresses, Count: 1e9 }, "INVALID_REQUEST"],
  ["assign-addresses", { ...addresses, Kept: many(3000) }, "INVALID_REQUEST"],
  ["assign-addresses", { ...addresses, Chosen: many(100) }, "INVALID_REQUEST"],
  ["assign-addresses", { ...addresses, Kept: many(20_000) }, "BODY_TOO_LARGE"],
  ["heartbeat", { ...heartbeat, NotReadyReason: "x".repeat(501) }, "INVALID_REQUEST"],
  ["heartbeat", { ...heartbeat, Released: ["../nodes"] }, "INVALID_REQUEST"],
  [
    "shutdown-notice",
    { Run: heartbeat.Run, Reason: "restart", Endpoints: new Array(1025).fill({}) },
    "INVALID_REQUEST",
  ],
  ["node-info", { ...nodeInfo(1), DataAddress: nodeInfo(2).Address }, "INVALID_REQUEST"],
  ["renew", { SigningRequest: "x".repeat(10_000) }, "INVALID_REQUEST"],
  ["node-info", { ...nodeInfo(1), Subnets: many(2000) }, "INVALID_REQUEST"],
  ["node-info", { ...nodeInfo(1), Version: "\u001b[2J" }, "INVALID_REQUEST"],
  ["node-info", { ...nodeInfo(1), Hostname: "x".repeat(65) }, "INVALID_REQUEST"],
  ["node-info", { ...nodeInfo(1), Address: "127.0.0.1" }, "INVALID_REQUEST"],
  ["node-info", { ...nodeInfo(1), Address: "224.0.0.1" }, "INVALID_REQUEST"],
  ["node-info", { ...nodeInfo(1), DataAddress: "2001:db8::1" }, "INVALID_REQUEST"],
];

test("rejects malicious worker requests without changing state", () =>
  withManager(async (server) => {
    const { manager, log } = server;
    const worker = await join(server, 1);
    await join(server, 2);
    const { id } = await manager.createNetwork(front);
    const before = manager.nodes();
    for (const [name, body, code, reference = id] of requests)
      await assert.rejects(
        rawCall(server, worker, { name, body, reference }),
        { code },
        `${name} should fail with ${code}`,
      );
    assert.deepEqual(manager.nodes(), before);
    assert.deepEqual(log, []); // an internal error would be logged
  }));

test("every route rejects and disconnects an anonymous client before validating the body", () =>
  withManager(async (server) => {
    const { node } = await join(server, 1);
    for (const name of ["records", "reverse", "unknown", ...routes.map((route) => route.name)]) {
      const connection = await rawConnection(server);
      await assert.rejects(
        connection.call({ name, node, protocol: protocolVersion }, connection.closed),
        { code: "CERTIFICATE_REJECTED" },
        name,
      );
      assert.ok(connection.closed.aborted, name);
    }
  }));

test("a host that guesses a join token is disconnected", () =>
  withManager(async (server) => {
    const Token = server.manager.authority.joinToken("worker").replace(/.{25}$/, "0".repeat(25));
    const connection = await rawConnection(server);
    const body = { Token, SigningRequest: "", Node: nodeInfo(1) };
    await assert.rejects(
      connection.call({ name: "join", body, protocol: protocolVersion }, connection.closed),
      {
        code: "JOIN_TOKEN_REJECTED",
      },
    );
    assert.ok(connection.closed.aborted);
  }));

test("a worker cannot act for another node or call manager-only routes", () =>
  withManager(async (server) => {
    const { manager, address } = server;
    const { node } = await joinCluster(
      clientDeps,
      address,
      manager.authority.joinToken("manager"),
      nodeInfo(1),
    );
    const worker = await join(server, 2);
    const forwarded = routes.filter(({ prefersLeader }) => prefersLeader).map(({ name }) => name);
    for (const name of [...forwarded, "etcd-certificate", "etcd-progress", "last-seen"])
      await assert.rejects(rawCall(server, worker, { name, node }), { code: "NOT_A_MANAGER" }, name);

    // All other routes ignore `node` and apply to the caller.
    await rawCall(server, worker, { name: "leave", body: { Force: true }, node });
    assert.deepEqual(
      manager.nodes().map(({ id }) => id),
      [node],
    );
  }));

test("rejects an oversized list in a request without validating each item", () => {
  const report = { Task: heartbeat.Run, State: "running" };
  const issuesOf = (Tasks: readonly object[]) =>
    TaskReports.safeParse({ Tasks }).error?.issues.map(({ code, path }) => `${code} ${path.join(".")}`);
  assert.deepEqual(issuesOf(new Array(43_000).fill({})), ["too_big Tasks"]);
  assert.deepEqual(issuesOf([report, ...new Array(39).fill({})]), ["custom Tasks.1.Task"]);
});

test("malicious values in any request field cause only a validation error", () => {
  const nested = JSON.parse("[".repeat(20_000) + "]".repeat(20_000));
  const values = [{ length: { toString: 0 } }, { toString: 0 }, nested].flatMap((one) => [one, [one]]);
  for (const body of [JoinRequest, RecordsRequest, ...routes.map((route) => route.body)])
    for (const field of body instanceof z.ZodObject ? Object.keys(body.shape) : [])
      for (const value of values)
        assert.throws(() => check(body ?? z.never(), { [field]: value }, "body"), {
          code: "INVALID_REQUEST",
        });
});

test("strips control characters from a worker's status message", () =>
  withManager(async (server) => {
    const { node, client } = await join(server, 1);
    await client.call(managerRoutes.heartbeat, {
      ...heartbeat,
      NotReadyReason: "full\u001b[2J\nnode2 ready",
    });
    assert.equal(server.manager.statusOf(node).reason, "full [2J node2 ready");
    await assert.rejects(client.call(managerRoutes.lastSeen), { code: "NOT_A_MANAGER" });
  }));

test("rate limits a flooding worker and reports it in its status, without affecting other workers", () =>
  withManager(
    async (server) => {
      const { manager } = server;
      const [one, two] = [await join(server, 1), await join(server, 2)];
      const padded = { ...heartbeat, Padding: "x".repeat(100_000) };
      const flood = async () => {
        for (let i = 0; i < 100; i++) await one.client.call(managerRoutes.heartbeat, padded);
      };
      await assert.rejects(flood(), { code: "QUOTA_EXCEEDED" });
      await two.client.call(managerRoutes.heartbeat, padded);
      assert.match(manager.statusOf(one.node).reason, /too many requests/);
      assert.equal(manager.statusOf(two.node).reason, "");
    },
    { clock: frozenClock },
  ));

test("CA rotation revokes a stolen certificate, even on open connections", () =>
  withManager(async (server) => {
    const { manager } = server;
    const { node, client: attacker } = await join(server, 1);
    const stream = attacker.records(new AbortController().signal)[Symbol.asyncIterator]();
    await stream.next();
    await attacker.call(managerRoutes.heartbeat, heartbeat); // this connection stays open
    await manager.rotation.advanceCa(true);
    await manager.heartbeat(node, { ...heartbeat, CasRevision: 1 });
    await manager.authority.renew(node, (await createSigningRequest()).request); // as the real node does
    await manager.heartbeat(node, { ...heartbeat, CasRevision: 2 });
    await manager.rotation.advanceKeys(() => true);
    assert.equal(
      manager.rotation.keys().keyring.keys.length,
      2,
      "the cluster keys are compromised too and must be rotated",
    );
    for (let next = await stream.next(); next.done !== true; next = await stream.next())
      assert.ok(!JSON.stringify(next.value).includes(manager.rotation.keys().keyring.keys[1] ?? ""));
    await assert.rejects(attacker.call(managerRoutes.heartbeat, heartbeat), {
      code: "CERTIFICATE_REJECTED",
      message: /missed a CA rotation/,
    });
  }));

test("the CA key alone is not enough to impersonate a node", () =>
  withManager(async (server) => {
    const member = await join(server, 1);
    const { node, credentials, client } = member;
    const { key, request } = await createSigningRequest();
    const certificate = await signRequest(server.ca, request, { id: node, role: "manager" }, systemClock);
    const forger = clientFor(server.address, {
      ...member,
      credentials: { ...credentials, key, certificate },
    });
    await assert.rejects(forger.call(managerRoutes.status), { code: "CERTIFICATE_REPLACED" });
    await assert.rejects(forger.call(managerRoutes.renew, { SigningRequest: request }), {
      code: "CERTIFICATE_REPLACED",
    });
    await client.call(managerRoutes.status);
  }));

test("a node cannot match a hostname constraint by claiming another node's hostname", () =>
  withManager(async (server) => {
    const { manager, address } = server;
    const first = await join(server, 1);
    const second = await joinCluster(clientDeps, address, manager.authority.joinToken("worker"), {
      ...nodeInfo(2),
      Hostname: "host1",
    });
    const matching = (constraint: string) => {
      const { read, isEqual, value } = parseConstraint(constraint);
      return manager
        .nodes()
        .filter((node) => (read(node, isEqual) === value) === isEqual)
        .map(({ id }) => id);
    };
    await first.client.call(managerRoutes.update, { ...nodeInfo(1), Hostname: "other" });
    assert.deepEqual(
      [matching("node.hostname==host1"), matching("node.hostname!=host1")],
      [[first.node], []],
    );
    await manager.updateNode(first.node, { hostname: "other" });
    assert.deepEqual(
      matching("node.hostname==host1"),
      [],
      "the second node could be an impostor waiting for the name",
    );
    await joinCluster(clientDeps, address, manager.authority.joinToken("worker"), {
      ...nodeInfo(3),
      Hostname: "host1",
    });
    assert.deepEqual(
      matching("node.hostname==host1"),
      [],
      "a node that joins later does not inherit the name either",
    );
    await manager.updateNode(second.node, { hostname: "host1" });
    assert.deepEqual(matching("node.hostname==host1"), [second.node]);
    await assert.rejects(manager.updateNode(first.node, { hostname: "\u001b[2J" }), /invalid hostname/);
    await assert.rejects(join(server, 1), /address 192.0.2.1 is already in use by node other/);
  }));

test("refuses a replaced key, even on an open connection, and reports it in the node's status", async () => {
  const clock = new TestClock();
  await withManager(
    async (server) => {
      const member = await join(server, 1);
      const { key, request } = await createSigningRequest();
      const { Certificate: certificate } = await member.client.call(managerRoutes.renew, {
        SigningRequest: request,
      });
      clock.pass(10_000);
      for (const client of [member.client, clientFor(server.address, member)])
        await assert.rejects(client.call(managerRoutes.update, nodeInfo(66)), {
          code: "CERTIFICATE_REPLACED",
        });
      const credentials = { ...member.credentials, certificate, key };
      await clientFor(server.address, { ...member, credentials }).call(managerRoutes.heartbeat, heartbeat);
      assert.match(server.manager.statusOf(member.node).reason, /has since been replaced/);
      assert.match(server.log.join(), /has since been replaced/);
    },
    { clock },
  );
});

test("a manager without quorum records a heartbeat but responds with NO_QUORUM", () =>
  withManager(
    async (server) => {
      const { node, client } = await join(server, 1);
      await assert.rejects(client.call(managerRoutes.heartbeat, heartbeat), { code: "NO_QUORUM" });
      assert.deepEqual([server.manager.liveness.lastSeen()[0]?.Node, server.log], [node, []]);
    },
    { quorum: () => AbortSignal.abort() },
  ));

test("logs each rejected host only once, and logs at most one rejection per second", () => {
  const lines: unknown[] = [];
  const clock = new TestClock();
  const log = new RejectionLog({ warn: ({ address }) => lines.push(address) }, clock);
  const error = new WeftError("JOIN_TOKEN_REJECTED", "no such token");
  for (let round = 0; round < 5; round++) {
    for (const address of ["192.0.2.1", "192.0.2.2", "192.0.2.3"]) log.add(address, error);
    clock.pass(1000);
  }
  assert.deepEqual(lines, ["192.0.2.1", "192.0.2.2", "192.0.2.3"]);
});

test("a connection has at most one record stream", () =>
  withManager(async (server) => {
    const { client } = await join(server, 1);
    const open = () => client.records(new AbortController().signal)[Symbol.asyncIterator]();
    const first = open();
    await first.next();
    await open().next();
    await assert.rejects(first.next(), { code: "RESPONSE_LOST" });
  }));
