import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import { Connection } from "../../../src/api/index.ts";
import { clientTls } from "../../../src/cluster/identity/index.ts";
import { RefusalLog } from "../../../src/cluster/manager/refusal-log.ts";
import { WeftError } from "../../../src/core/index.ts";
import { TestClock } from "../../cnm/deterministic.ts";
import { facts, front, isRemoved, join, withManager } from "./manager-fixture.ts";

/** Opens connections one after the other, and returns them when the server has closed the first one. */
async function openUntilClosed(open: () => Socket, event: string, most: number): Promise<readonly Socket[]> {
  const sockets: Socket[] = [];
  let isClosed = false;
  while (!isClosed && sockets.length < most) {
    const socket = open().on("error", () => {}); // the server may reset it
    if (sockets.length === 0) socket.once("close", () => (isClosed = true));
    sockets.push(socket);
    await once(socket, event);
  }
  return sockets;
}

test("strangers and single nodes with many connections lose their oldest ones, and nobody else notices", () =>
  withManager(async (server) => {
    const { address } = server;
    const one = await join(server, 1);
    const two = await join(server, 2);
    const changes = two.client.records(new AbortController().signal)[Symbol.asyncIterator]();
    await changes.next();
    const tls = clientTls(one.credentials, isRemoved);
    const sockets = [
      ...(await openUntilClosed(() => connect(address), "connect", 400)),
      ...(await openUntilClosed(() => connectTls({ ...address, ...tls }), "secureConnect", 100)),
    ];
    assert.ok(sockets.length > 300 && sockets.length < 400, `${sockets.length} connections`);
    await join(server, 3);
    assert.equal((await changes.next()).done, false);
    for (const socket of sockets) socket.destroy();
  }));

const addresses = { Subnet: "10.0.0.0/24", Kept: [], Chosen: [], Count: 1, Recall: false };
const many = (count: number) => new Array(count).fill("10.0.0.9");

/** What a worker sends: the path, the body, and the code of the answer. ID stands for the id of a network. */
const requests: readonly (readonly [string, unknown, string])[] = [
  ["/v1/networks/..%2Fnodes%2FID/addresses", addresses, "NETWORK_NOT_FOUND"],
  ["/v1/networks/%00%C3%A9/addresses", addresses, "NETWORK_NOT_FOUND"],
  [`/v1/networks/${"x".repeat(600)}/addresses`, addresses, "NETWORK_NOT_FOUND"],
  ["/v1/networks/ID/addresses", { ...addresses, Count: 1e9 }, "INVALID_REQUEST"],
  ["/v1/networks/ID/addresses", { ...addresses, Kept: many(3000) }, "INVALID_REQUEST"],
  ["/v1/networks/ID/addresses", { ...addresses, Chosen: many(100) }, "INVALID_REQUEST"],
  ["/v1/networks/ID/addresses", { ...addresses, Kept: many(20_000) }, "BODY_TOO_LARGE"],
  ["/v1/certificate", { SigningRequest: "x".repeat(10_000) }, "INVALID_REQUEST"],
  ["/v1/node", { ...facts(1), Subnets: many(2000) }, "INVALID_REQUEST"],
  ["/v1/node", { ...facts(1), Version: "\u001b[2J" }, "INVALID_REQUEST"],
  ["/v1/node", { ...facts(1), Hostname: "x".repeat(65) }, "INVALID_REQUEST"],
  ["/v1/node", { ...facts(1), Address: "127.0.0.1" }, "INVALID_REQUEST"],
  ["/v1/node", { ...facts(1), Address: "224.0.0.1" }, "INVALID_REQUEST"],
  ["/v1/node", { ...facts(1), DataAddress: "2001:db8::1" }, "INVALID_REQUEST"],
];

test("a worker's hostile requests are refused, and change nothing", () =>
  withManager(async (server) => {
    const { manager, address, log } = server;
    const { credentials } = await join(server, 1);
    await join(server, 2);
    const { id } = await manager.createOverlay(front);
    const before = manager.nodes();
    const worker = new Connection({ ...address, tls: clientTls(credentials, isRemoved) }, false);
    for (const [path, body, code] of requests) {
      const request = { Method: "POST", Path: path.replace("ID", id), Body: body } as const;
      await assert.rejects(
        worker.send(request, undefined),
        { code },
        `${path.slice(0, 60)} should be ${code}`,
      );
    }
    assert.deepEqual(manager.nodes(), before);
    assert.deepEqual(log, []); // a defect of the manager would be there
  }));

test("each refused machine is logged once, and no more than one a second", () => {
  const lines: unknown[] = [];
  const clock = new TestClock();
  const log = new RefusalLog({ warn: ({ address }) => lines.push(address) }, clock);
  const error = new WeftError("JOIN_TOKEN_REFUSED", "no such token");
  for (let round = 0; round < 5; round++) {
    for (const address of ["192.0.2.1", "192.0.2.2", "192.0.2.3"]) log.add(address, error);
    clock.pass(1000);
  }
  assert.deepEqual(lines, ["192.0.2.1", "192.0.2.2", "192.0.2.3"]);
});
