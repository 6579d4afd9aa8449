import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { connect as connectTls, createSecureContext } from "node:tls";
import {
  createSigningRequest,
  innerTls,
  joinIdentity,
  type NodeCredentials,
} from "../../../src/cluster/certificates/index.ts";
import type { Manager } from "../../../src/cluster/manager/manager.ts";
import { maxRequestBytes } from "../../../src/cluster/manager/node-session.ts";
import { maxAnonymous, maxHandshakes } from "../../../src/cluster/manager/serve-manager.ts";
import type { RpcConnection } from "../../../src/cluster/rpc/connection.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import type { Id } from "../../../src/core/index.ts";
import { TestClock } from "../../network/cnm/deterministic.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { connectOuter, secured } from "../certificates/tls-fixture.ts";
import { clientFor, frozenClock, join, nodeInfo, rawCall, withManager } from "./manager-fixture.ts";

/** Returns a function that runs the inner handshake on an outer connection. */
function innerHandshake(credentials: NodeCredentials) {
  const secureContext = createSecureContext(innerTls(credentials));
  return (socket: Socket) => secured(connectTls({ socket, secureContext, rejectUnauthorized: false }));
}

/** Resolves when the manager's end of the next reverse connection closes. */
function reverseClosed(t: TestContext, manager: Manager): Promise<unknown> {
  return new Promise((resolve) => {
    t.mock.method(manager.connections, "add", (_node: Id, { closed }: RpcConnection) =>
      resolve(once(closed, "abort")),
    );
  });
}

test("never asks a joining host or a removed node for a certificate", () =>
  withManager(async (server) => {
    const { manager, address } = server;
    const { node, psk, credentials, client } = await join(server, 1);
    const isAsked = async (identity: string, key: string) => {
      const socket = await innerHandshake(credentials)(await connectOuter(address, identity, key));
      return socket.getSharedSigalgs().length > 0; // they come from the server's CertificateRequest
    };
    assert.equal(await isAsked(node, psk), true);
    assert.equal(await isAsked(joinIdentity, manager.authority.psk(undefined)), false);
    await manager.removeNode(node);
    assert.equal(await isAsked(node, psk), false);
    await assert.rejects(client.call(managerRoutes.status), { code: "NODE_REMOVED" });
  }));

test("excess anonymous connections evict only anonymous connections from the busiest address", () =>
  withManager(async (server) => {
    const { client } = await join(server, 1);
    const reverse = await client.openReverse(() => assert.fail());
    const open = async (localAddress: string) => {
      const socket = connect({ ...server.address, localAddress }).on("error", () => {}); // the server may reset it
      await once(socket, "connect");
      return socket;
    };
    const sockets = [await open("127.0.0.2")];
    while (sockets.length < maxAnonymous) sockets.push(await open("127.0.0.1"));
    await Promise.all([once(sockets[1] ?? assert.fail(), "close"), client.call(managerRoutes.status)]);
    assert.equal(sockets.filter(({ destroyed }) => destroyed).length, 1);
    assert.equal(reverse.closed.aborted, false);
    await join(server, 2);
  }));

test("disconnects a joining host that sends too much data", () =>
  withManager((server) =>
    assert.rejects(rawCall(server, undefined, { name: "join", body: "x".repeat(4 * maxRequestBytes) }), {
      code: "RESPONSE_LOST",
    }),
  ));

for (const outcome of ["finish", "disconnect", "stall"] as const)
  test(`queues excess handshakes until the running ones ${outcome}`, async () => {
    const clock = new TestClock();
    await withManager(
      async (server) => {
        const { node, psk, credentials, client } = await join(server, 1);
        await client.call(managerRoutes.status);
        const handshake = innerHandshake(credentials);
        const open = (length: number) =>
          Promise.all(Array.from({ length }, () => connectOuter(server.address, node, psk)));
        const running = await open(maxHandshakes);
        let finished = 0;
        const queued = (await open(4)).map((socket) => handshake(socket).then(() => finished++));
        // A handshake takes fewer round trips than this.
        for (let i = 0; i < 5; i++) await client.call(managerRoutes.status);
        assert.equal(finished, 0);

        if (outcome === "finish") await Promise.all(running.map(handshake));
        else if (outcome === "stall") clock.wakeAll();
        else for (const socket of running) socket.destroy();
        await Promise.all(queued);
      },
      { clock },
    );
  });

test("20 nodes can join concurrently from one address", () =>
  withManager(
    async (server) => {
      await Promise.all(Array.from({ length: 20 }, (_, i) => join(server, i + 1)));
      assert.equal(server.manager.nodes().length, 20);
    },
    { clock: frozenClock },
  ));

test("rate limits joining hosts without affecting nodes at the same address", () =>
  withManager(
    async (server) => {
      const { client } = await join(server, 1);
      const psk = server.manager.authority.psk(undefined);
      const flood = async () => {
        for (let i = 0; i < 100; i++) (await connectOuter(server.address, joinIdentity, psk)).destroy();
      };
      await assert.rejects(flood(), { code: "ECONNRESET" });
      await assert.rejects(join(server, 2), { code: "MANAGER_UNREACHABLE" });
      await client.call(managerRoutes.status);
    },
    { clock: frozenClock },
  ));

test("closing the server ends its sessions", (t) =>
  withManager(async (server) => {
    const closed = reverseClosed(t, server.manager);
    await (await join(server, 1)).client.openReverse(() => assert.fail());
    server.server.close();
    await closed;
  }));

test("closes the connection to a node that silently disappears", (t) =>
  withNetns(1, async ([host]) => {
    host.exec("ip", "link", "set", "lo", "up");
    await withManager(
      async ({ manager, address }) => {
        const { authority } = manager;
        const { key, request: SigningRequest } = await createSigningRequest();
        const joined = await authority.join(authority.joinToken("worker"), {
          SigningRequest,
          Node: nodeInfo(1),
        });
        const credentials = { certificate: joined.Certificate, key, ca: authority.ca };
        const client = clientFor(
          { ...address, host: "::1" },
          { cluster: joined.Cluster, node: joined.Node, psk: joined.Psk, credentials },
        );
        const closed = reverseClosed(t, manager);
        const connection = await host.run(() => client.openReverse(() => assert.fail()));
        host.exec("ip", "link", "set", "lo", "down"); // drops all traffic in both directions
        await closed;
        connection.destroy();
      },
      { host: "::1", ackTimeoutMs: 2000 },
      host,
    );
  }));
