import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import { z } from "zod";
import { check } from "../../../src/api/http/request-validation.ts";
import { ApiConnection } from "../../../src/api/index.ts";
import {
  clientTls,
  createSigningRequest,
  keyFingerprint,
  signRequest,
} from "../../../src/cluster/certificates/index.ts";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import { createSessionDeps, NodeSession } from "../../../src/cluster/manager/node-session.ts";
import { RejectionLog } from "../../../src/cluster/manager/rejection-log.ts";
import { serverRoutes } from "../../../src/cluster/manager/serve-manager.ts";
import { holdersOf } from "../../../src/cluster/records/addresses.ts";
import { joinCluster, ManagerClient } from "../../../src/cluster/rpc/manager-client.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { parseAddress, systemClock, systemRandom, WeftError } from "../../../src/core/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { reportTasks } from "../../../src/services/manager/routes.ts";
import { TaskReports } from "../../../src/services/model/protocol.ts";
import { parseConstraint } from "../../../src/services/scheduler/constraints.ts";
import { TestClock } from "../../network/cnm/deterministic.ts";
import { front, heartbeat, isRemoved, join, nodeInfo, withManager } from "./manager-fixture.ts";

function requestRecords(socket: Socket): Socket {
  socket.write(
    'POST /v1/records HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: 12\r\n\r\n{"Known":""}',
  );
  return socket.resume();
}

/**
 * Keeps a connection open by starting a request and never finishing it. The server closes idle connections
 * after 5 s, and on a slow machine the handshakes alone can take that long. The request isn't a heartbeat,
 * because the test could then hit the heartbeat rate limit before the connection limit.
 */
function stall(socket: Socket): Socket {
  socket.write("POST /v1/node HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n");
  return socket.resume();
}

/** Opens connections one at a time until the server closes the first, then returns them all. */
async function openUntilClosed(open: () => Socket, event: string, max: number): Promise<readonly Socket[]> {
  const sockets: Socket[] = [];
  let isClosed = false;
  while (!isClosed && sockets.length < max) {
    const socket = open().on("error", () => {}); // the server may reset it
    if (sockets.length === 0) socket.once("close", () => (isClosed = true));
    sockets.push(socket);
    await once(socket, event);
  }
  return sockets;
}

test("closes the oldest connections of a client that exceeds the connection limit", () =>
  withManager(async (server) => {
    const { address } = server;
    const one = await join(server, 1);
    const two = await join(server, 2);
    const changes = two.client.records(new AbortController().signal)[Symbol.asyncIterator]();
    await changes.next();
    const tls = clientTls(one.credentials, isRemoved);
    const sockets = [
      ...(await openUntilClosed(() => connect(address), "connect", 400)),
      ...(await openUntilClosed(() => stall(connectTls({ ...address, ...tls })), "secureConnect", 100)),
    ];
    assert.ok(sockets.length > 320 && sockets.length < 350, `${sockets.length} connections`);
    await join(server, 3);
    assert.equal((await changes.next()).done, false);
    for (const socket of sockets) socket.destroy();
  }));

test("an unauthenticated client gets at most one response per connection", () =>
  withManager(async ({ address }) => {
    const heads = ["GET /x", "GET /v1/join", "HEAD /v1/records", "POST /v1/records", "POST /v1/join"].map(
      (start) => `${start} HTTP/1.1\r\n\r\n`,
    );
    for (const head of [...heads, "GET /x HTTP/1.1\r\nExpect: more\r\n\r\n"])
      for (const count of [1, 500]) {
        const socket = connectTls({ ...address, rejectUnauthorized: false });
        let responses = "";
        socket.on("error", () => {}).on("data", (data) => (responses += data)); // the server may reset it
        socket.write(head.repeat(count));
        await new Promise((resolve) => socket.once("close", resolve));
        if (count > 1 || head.includes("Expect")) assert.equal(responses, "", head);
        else assert.match(responses, /^HTTP\/1.1 4.*connection: close/is, head);
      }
  }));

const addresses = { Subnet: "10.0.0.0/24", Kept: [], Chosen: [], Count: 1, Recall: false };
const line = { Time: "", Stream: "stdout", Text: "" };
const many = (count: number) => new Array(count).fill("10.0.0.9");

/** Worker requests as [path, body, expected error code]. `ID` is replaced with a network ID. */
const requests: readonly (readonly [string, unknown, string])[] = [
  ["/v1/networks/..%2Fnodes%2FID/addresses", addresses, "NETWORK_NOT_FOUND"],
  ["/v1/networks/%00%C3%A9/addresses", addresses, "NETWORK_NOT_FOUND"],
  [`/v1/networks/${"x".repeat(600)}/addresses`, addresses, "NETWORK_NOT_FOUND"],
  ["/v1/networks/ID/addresses", { ...addresses, Count: 1e9 }, "INVALID_REQUEST"],
  ["/v1/networks/ID/addresses", { ...addresses, Kept: many(3000) }, "INVALID_REQUEST"],
  ["/v1/networks/ID/addresses", { ...addresses, Chosen: many(100) }, "INVALID_REQUEST"],
  ["/v1/networks/ID/addresses", { ...addresses, Kept: many(20_000) }, "BODY_TOO_LARGE"],
  [
    "/v1/answers",
    { Question: heartbeat.Run, Items: new Array(1001).fill(line), Last: true },
    "INVALID_REQUEST",
  ],
  [
    "/v1/answers",
    { Question: heartbeat.Run, Items: [], Last: true, Failure: "x".repeat(501) },
    "INVALID_REQUEST",
  ],
  ["/v1/heartbeat", { ...heartbeat, NotReadyReason: "x".repeat(501) }, "INVALID_REQUEST"],
  ["/v1/heartbeat", { ...heartbeat, Released: ["../nodes"] }, "INVALID_REQUEST"],
  [
    "/v1/shutdown-notice",
    { Run: heartbeat.Run, Reason: "restart", Endpoints: new Array(1025).fill({}) },
    "INVALID_REQUEST",
  ],
  ["/v1/node", { ...nodeInfo(1), DataAddress: nodeInfo(2).Address }, "INVALID_REQUEST"],
  ["/v1/certificate", { SigningRequest: "x".repeat(10_000) }, "INVALID_REQUEST"],
  ["/v1/node", { ...nodeInfo(1), Subnets: many(2000) }, "INVALID_REQUEST"],
  ["/v1/node", { ...nodeInfo(1), Version: "\u001b[2J" }, "INVALID_REQUEST"],
  ["/v1/node", { ...nodeInfo(1), Hostname: "x".repeat(65) }, "INVALID_REQUEST"],
  ["/v1/node", { ...nodeInfo(1), Address: "127.0.0.1" }, "INVALID_REQUEST"],
  ["/v1/node", { ...nodeInfo(1), Address: "224.0.0.1" }, "INVALID_REQUEST"],
  ["/v1/node", { ...nodeInfo(1), DataAddress: "2001:db8::1" }, "INVALID_REQUEST"],
];

test("rejects malicious worker requests without changing state", () =>
  withManager(async (server) => {
    const { manager, address, log } = server;
    const { credentials } = await join(server, 1);
    await join(server, 2);
    const { id } = await manager.createNetwork(front);
    const before = manager.nodes();
    const worker = new ApiConnection({ ...address, tls: clientTls(credentials, isRemoved) }, false);
    for (const [path, body, code] of requests) {
      const request = { Method: "POST", Path: path.replace("ID", id), Body: body } as const;
      await assert.rejects(
        worker.send(request, undefined),
        { code },
        `${path.slice(0, 60)} should be ${code}`,
      );
    }
    assert.deepEqual(manager.nodes(), before);
    assert.deepEqual(log, []); // an internal error would be logged
  }));

test("every route rejects and disconnects an unauthenticated client before reading the body", () =>
  withManager(async ({ address, manager }) => {
    for (const { method, path } of serverRoutes([serviceFeature])) {
      const socket = connectTls({ ...address, ...clientTls({ ca: manager.authority.ca }, isRemoved) });
      const token = manager.authority.joinToken("worker").replace(/.{25}$/, "0".repeat(25));
      const headers = `Authorization: Bearer ${token}\r\nContent-Type: application/json\r\nContent-Length: ${method === "POST" ? 1000 : 0}`;
      socket.write(`${method} ${path} HTTP/1.1\r\n${headers}\r\n\r\n`);
      assert.match(await text(socket), /^HTTP\/1.1 403 .*connection: close/is, path);
    }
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
  for (const { body } of serverRoutes([serviceFeature]))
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

test("rate limits a flooding worker without affecting its heartbeats or other workers", () =>
  withManager(
    async (server) => {
      const [one, two] = [await join(server, 1), await join(server, 2)];
      const untilRejected = async (request: () => Promise<unknown>) => {
        let count = 0;
        await assert.rejects(
          async () => {
            for (; count < 1000; count++) await request();
          },
          { code: "QUOTA_EXCEEDED" },
        );
        return count;
      };
      assert.equal(await untilRejected(() => one.client.call(managerRoutes.update, nodeInfo(1))), 30);
      assert.equal(
        await untilRejected(() =>
          one.client.call(managerRoutes.shutdownNotice, { Run: one.node, Reason: "restart", Endpoints: [] }),
        ),
        30,
      );
      const Lines = new Array(15).fill({ ...line, Text: "x".repeat(8000) });
      assert.ok(
        (await untilRejected(() =>
          one.client.call(managerRoutes.respond, { Question: one.node, Items: Lines, Last: true }),
        )) < 100,
      );
      assert.equal(await untilRejected(() => one.client.call(managerRoutes.heartbeat, heartbeat)), 50);
      await two.client.call(managerRoutes.update, nodeInfo(2));
    },
    { clock: { ...systemClock, monotonic: () => 0, sleep: async () => {} } },
  ));

test("CA rotation revokes a stolen certificate, even on open connections", () =>
  withManager(async (server) => {
    const { manager } = server;
    const { node, credentials, client: attacker } = await join(server, 1);
    const stream = attacker.records(new AbortController().signal)[Symbol.asyncIterator]();
    await stream.next();
    await attacker.call(managerRoutes.heartbeat, heartbeat); // this connection stays open
    await manager.rotation.advanceCa(true);
    await manager.heartbeat(node, { ...heartbeat, CasRevision: 1 });
    await manager.authority.renew({ id: node }, (await createSigningRequest()).request, "127.0.0.1"); // as the real node does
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
      message: /CA has been rotated/,
    });
    // A locked-out node and its manager trust different CAs. The test server still uses the old CA, so give
    // the client the new one.
    const lockedOut = new ManagerClient(
      server.address,
      { ...credentials, ca: manager.authority.ca },
      isRemoved,
    );
    await assert.rejects(lockedOut.call(managerRoutes.status), {
      code: "CERTIFICATE_REJECTED",
      message: /missed a CA rotation.*Remove this node from the cluster and rejoin$/,
    });
  }));

test("the CA key alone is not enough to impersonate a node", () =>
  withManager(async (server) => {
    const { node, credentials, client } = await join(server, 1);
    const { key, request } = await createSigningRequest();
    const certificate = await signRequest(server.ca, request, { id: node, role: "manager" }, systemClock);
    const forger = new ManagerClient(server.address, { ...credentials, key, certificate }, isRemoved);
    await assert.rejects(forger.call(managerRoutes.status), { code: "CERTIFICATE_REPLACED" });
    await assert.rejects(forger.call(managerRoutes.renew, { SigningRequest: request }), {
      code: "CERTIFICATE_REPLACED",
    });
    await client.call(managerRoutes.status);
  }));

test("rate limits TLS handshakes more strictly for unknown IP addresses than for cluster nodes", () =>
  withManager(
    async (server) => {
      await (await join(server, 1)).client.call(managerRoutes.status);
      const tls = clientTls({ ca: server.manager.authority.ca }, isRemoved);
      const handshakes = async (localAddress: string) => {
        let count = 0;
        for (let i = 0; i < 55; i++) {
          const socket = connectTls({ ...tls, socket: connect({ ...server.address, localAddress }) });
          count += await once(socket, "secureConnect").then(
            () => 1,
            () => 0,
          );
          socket.destroy();
        }
        return count;
      };
      assert.deepEqual([await handshakes("127.0.0.9"), await handshakes("127.0.0.1")], [50, 55]);
    },
    { clock: { ...systemClock, monotonic: () => 0 } },
  ));

test("a node cannot match a hostname constraint by claiming another node's hostname", () =>
  withManager(async (server) => {
    const { manager, address } = server;
    const first = await join(server, 1);
    const second = await joinCluster(address, manager.authority.joinToken("worker"), {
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
    await joinCluster(address, manager.authority.joinToken("worker"), { ...nodeInfo(3), Hostname: "host1" });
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

test("drops an oversized certificate chain before OpenSSL parses it", () =>
  withManager(async (server) => {
    const { credentials } = await join(server, 1);
    const answer = async (certificate: string) => {
      const socket = requestRecords(
        connectTls({ ...server.address, ...clientTls({ ...credentials, certificate }, isRemoved) }),
      );
      const said = new Promise((resolve) =>
        socket.once("data", () => resolve("answer")).once("close", () => resolve("end")),
      );
      await once(
        socket.on("error", () => {}),
        "secureConnect",
      ); // the server resets it
      return { said };
    };
    const long = await answer([credentials.certificate, credentials.ca, credentials.ca].join("\n"));
    const honest = await answer(credentials.certificate);
    assert.equal(await honest.said, "answer");
    await server.server.close(0);
    assert.equal(await long.said, "end");
  }));

test("an attacker with a stolen node key cannot use up the real node's rate limit", () =>
  withManager(async (server) => {
    const { manager, store } = server;
    const { node, credentials } = await join(server, 1);
    let now = Date.now();
    const clock = { now: () => now, monotonic: () => 0, sleep: async () => {} };
    const deps = createSessionDeps(manager, clock, { warn: () => {} }, () => new AbortController().signal);
    const peer = { id: node, key: keyFingerprint(credentials.certificate) };
    const from = (source: string) => new NodeSession(deps, { source, peer: () => peer });
    const head = { token: "", bodyBytes: 0 };
    await from("192.0.2.66").admitNode(head, { tokens: 3000 });
    await assert.rejects(from("192.0.2.67").admitNode(head), { code: "QUOTA_EXCEEDED" });
    await from("127.0.0.1").admitNode(head);
    const updateFrom = async (source: string) => {
      const session = from(source);
      await session.admitHeartbeat({ token: "", bodyBytes: 0 });
      await session.update(nodeInfo(1));
    };
    for (let i = 0; i < 30; i++) await updateFrom("192.0.2.66");
    await assert.rejects(updateFrom("192.0.2.66"), /changes its addresses or MTU too often/);
    await updateFrom("127.0.0.1");

    const later = new Manager(store, clock, systemRandom, [serviceFeature]);
    await later.rotation.advanceCa(true);
    await later.heartbeat(node, { ...heartbeat, CasRevision: 1 });
    await later.authority.renew(peer, (await createSigningRequest()).request, "192.0.2.66");
    await later.heartbeat(node, { ...heartbeat, CasRevision: 2 });
    assert.ok(later.authority.ca.includes(credentials.ca.trim()));
    await from("127.0.0.1").admitNode(head, { anyKey: true });
    now += 86_400_000;
    await from("127.0.0.1").admitNode(head, { anyKey: true }); // the quota survives a day offline
    await later.rotation.advanceCa();
    assert.ok(later.authority.ca.includes(credentials.ca.trim()));
    await assert.rejects(
      later.updateNode(node, { confirmedAddress: parseAddress("192.0.2.67") }),
      /was not issued to/,
    );
    await later.updateNode(node, { confirmedAddress: parseAddress("192.0.2.66") });
    await later.rotation.advanceCa();
    assert.ok(!later.authority.ca.includes(credentials.ca.trim()));
  }));

test("a node's old key cannot change the node's address after certificate renewal", () =>
  withManager(async (server) => {
    const { manager, address } = server;
    const { node, client: attacker } = await join(server, 1);
    await manager.rotation.advanceCa(true);
    await attacker.call(managerRoutes.heartbeat, { ...heartbeat, CasRevision: 1 });
    const { key, request } = await createSigningRequest();
    const { Certificate: certificate } = await attacker.call(managerRoutes.renew, {
      SigningRequest: request,
    });
    await assert.rejects(attacker.call(managerRoutes.update, { ...nodeInfo(1), DataAddress: "192.0.2.66" }), {
      code: "CERTIFICATE_REPLACED",
    });
    await attacker.call(managerRoutes.heartbeat, { ...heartbeat, CasRevision: 2 });
    assert.deepEqual(
      manager.rotation.awaitedNodes()?.map((one) => one.node.id),
      [node],
    );

    const owner = new ManagerClient(address, { ca: manager.authority.ca, certificate, key }, isRemoved);
    await owner.call(managerRoutes.update, nodeInfo(1));
    await owner.call(managerRoutes.heartbeat, { ...heartbeat, CasRevision: 2 });
    assert.equal(manager.rotation.awaitedNodes(), undefined);
  }));

test("rate limits a worker's reports of unavailable ports without blocking task status updates", () =>
  withManager(
    async (server) => {
      const { client } = await join(server, 1);
      const report = () => client.call(reportTasks, { Tasks: [], ClosedPorts: [] });
      for (let i = 0; i < 30; i++) await report();
      await assert.rejects(report(), /reports closed ports too often/);
      await client.call(reportTasks, { Tasks: [] });
    },
    { clock: { ...systemClock, monotonic: () => 0 } },
  ));

test("a stolen manager certificate cannot obtain node or etcd certificates from the new CA", () =>
  withManager(async ({ manager, address }) => {
    const { node, credentials } = await joinCluster(
      address,
      manager.authority.joinToken("manager"),
      nodeInfo(1),
    );
    const attacker = new ManagerClient(address, credentials, isRemoved);
    const { request } = await createSigningRequest();
    await attacker.call(managerRoutes.certifyEtcd, { SigningRequest: request }); // baseline
    await manager.rotation.advanceCa(true);
    await manager.heartbeat(node, { ...heartbeat, CasRevision: 1 });
    await assert.rejects(attacker.call(managerRoutes.certifyEtcd, { SigningRequest: request }), {
      code: "CERTIFICATE_REJECTED",
    });
    await assert.rejects(
      attacker.call(managerRoutes.renew, { SigningRequest: request }),
      /managers must renew their own/,
    );
  }));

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

test("renewing a certificate does not give a node a second IP allocation quota", () =>
  withManager(async (server) => {
    const { manager } = server;
    const { node, credentials } = await join(server, 1);
    const clock = { now: () => Date.now(), monotonic: () => 0, sleep: async () => {} };
    const deps = createSessionDeps(manager, clock, { warn: () => {} }, () => new AbortController().signal);
    const previous = { id: node, key: keyFingerprint(credentials.certificate) };
    const { Certificate } = await manager.authority.renew(
      previous,
      (await createSigningRequest()).request,
      "127.0.0.1",
    );
    const sessionOf = (key: string) =>
      new NodeSession(deps, { source: "127.0.0.1", peer: () => ({ id: node, key }) });
    const head = { token: "", bodyBytes: 0 };
    const session = sessionOf(keyFingerprint(Certificate));
    const { id } = await manager.createNetwork({ ...front, subnets: [{ subnet: "10.0.0.0/22" }] });
    const allocate = (third: number, count: number, Revision: number) => {
      const Kept = Array.from({ length: count }, (_, i) => `10.0.${third}.${i + 1}`);
      const request = { Subnet: "10.0.0.0/22", Kept, Chosen: [], Count: 0, Recall: false, Revision };
      return session.assignAddresses(id, request);
    };
    await session.admitNode(head, { tokens: 2895 }); // 105 tokens are left
    await allocate(0, 128, 0); // 2 for the list, and 32 for new addresses
    await allocate(1, 128, 1); // 2 for the list, 64 for new and freed addresses
    await allocate(1, 0, 0); // 2 for the reply
    await assert.rejects(allocate(2, 128, 3), { code: "QUOTA_EXCEEDED" }); // 2 for the list
    assert.equal(holdersOf(manager.store, id).get(node), 128);
    assert.equal(manager.store.get(`taken/${id}/10.0.2.1`), undefined);
    await sessionOf(previous.key).admitNode(head, { anyKey: true });
    await assert.rejects(sessionOf(previous.key).admitNode(head, { anyKey: true }), {
      code: "QUOTA_EXCEEDED",
    });
  }));

test("drops requests with chunked encoding, which is expensive to parse", () =>
  withManager(async (server) => {
    const { credentials } = await join(server, 1);
    const responseTo = async (framing: string) => {
      const socket = connectTls({ ...server.address, ...clientTls(credentials, isRemoved) });
      let answer = "";
      socket.on("error", () => {}).on("data", (data) => (answer += data)); // the server may reset it
      socket.write(
        `POST /v1/tasks HTTP/1.1\r\nConnection: close\r\nContent-Type: application/json\r\n${framing}`,
      );
      await new Promise((resolve) => socket.once("close", resolve));
      return answer;
    };
    assert.match(await responseTo('Content-Length: 12\r\n\r\n{"Tasks":[]}'), /^HTTP.1.1 204/);
    assert.equal(await responseTo('Transfer-Encoding: chunked\r\n\r\nc\r\n{"Tasks":[]}\r\n0\r\n\r\n'), "");
  }));

test("limits a node to three concurrent watches of the cluster state", () =>
  withManager(async (server) => {
    const { manager } = server;
    const { node, credentials } = await join(server, 1);
    const clock = { now: () => Date.now(), monotonic: () => 0, sleep: async () => {} };
    const deps = createSessionDeps(manager, clock, { warn: () => {} }, () => new AbortController().signal);
    const session = new NodeSession(deps, {
      source: "127.0.0.1",
      peer: () => ({ id: node, key: keyFingerprint(credentials.certificate) }),
    });
    await session.admitHeartbeat({ token: "", bodyBytes: 0 });
    const streams = [1, 2, 3, 4].map(() =>
      session.records(new AbortController().signal)[Symbol.asyncIterator](),
    );
    for (const stream of streams) await stream.next();
    const entry = { Network: node, Key: node, Value: "x".repeat(8000) };
    const shutdownNotice = () =>
      session.shutdownNotice({ Run: heartbeat.Run, Reason: "restart", Endpoints: new Array(32).fill(entry) });
    for (let i = 0; i < 3; i++) await shutdownNotice();
    await assert.rejects(shutdownNotice(), { code: "QUOTA_EXCEEDED" });
    const next = await Promise.all(streams.map((stream) => stream.next()));
    assert.deepEqual(
      next.map(({ done }) => done),
      [true, false, false, false],
    );
    for (const stream of streams) await stream.return?.();
    assert.equal(deps.streams.size, 0);
  }));

test("limits how many pipelined requests are parsed from an unauthenticated client", () =>
  withManager(async ({ address }) => {
    let parsed = 0;
    const count = () => void parsed++;
    subscribe("http.server.request.start", count);
    try {
      const socket = connectTls({ ...address, rejectUnauthorized: false }).on("error", () => {}); // the server resets it
      socket.resume().write("GET / HTTP/1.1\r\n\r\n".repeat(900));
      await new Promise((resolve) => socket.once("close", resolve));
    } finally {
      unsubscribe("http.server.request.start", count);
    }
    assert.equal(parsed, 28);
  }));

test("rate limits join attempts per source IP address", () =>
  withManager(async ({ manager }) => {
    const clock = { now: () => Date.now(), monotonic: () => 0, sleep: async () => {} };
    const deps = createSessionDeps(manager, clock, { warn: () => {} }, () => new AbortController().signal);
    const { request: SigningRequest } = await createSigningRequest();
    const admitted = async (source: string) => {
      const session = new NodeSession(deps, { source, peer: () => assert.fail() });
      await session.admitJoiner({ token: manager.authority.joinToken("worker"), bodyBytes: 80 * 4096 });
      return session;
    };
    const joinFrom = async (source: string, number: number) =>
      (await admitted(source)).join({ SigningRequest, Node: nodeInfo(number) });
    for (let number = 1; number <= 16; number++) await joinFrom("192.0.2.66", number);
    await assert.rejects(joinFrom("192.0.2.66", 17), /limit of 16 nodes joined from 192.0.2.66/);
    for (let count = 17; count < 20; count++) await admitted("192.0.2.66");
    await assert.rejects(admitted("192.0.2.66"), { code: "QUOTA_EXCEEDED" });
    await joinFrom("192.0.2.67", 17);
  }));
