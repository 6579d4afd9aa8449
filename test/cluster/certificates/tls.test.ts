import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { connect as connectTcp, createServer } from "node:net";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { type ConnectionOptions, connect, createServer as createTlsServer } from "node:tls";
import {
  createCa,
  createJoinToken,
  digestOf,
  innerTls,
  joinIdentity,
  verifyPeer,
} from "../../../src/cluster/certificates/index.ts";
import { joinCluster } from "../../../src/cluster/rpc/manager-client.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { newId, systemRandom, type WeftError } from "../../../src/core/index.ts";
import { clientDeps, clientFor, join, nodeInfo, withManager } from "../manager/manager-fixture.ts";
import { newNode } from "./cluster-fixture.ts";
import { connectOuter, fakeManager, listen, secured } from "./tls-fixture.ts";

const cluster = newId(systemRandom);
const ca = await createCa(cluster);
const foreignCa = await createCa(cluster); // impersonates this cluster's CA
const [manager, worker] = [await newNode(ca, "manager"), await newNode(ca, "worker")];
const member = { cluster, node: worker.id, psk: "key", credentials: worker };
const rejected = { code: "CERTIFICATE_REJECTED" };

/** Encodes a short TLS 1.2 handshake message as a record (RFC 5246 §6.2.1, §7.4). */
function handshakeRecord(type: number, hex: string): Buffer {
  const body = Buffer.from(hex, "hex");
  return Buffer.of(22, 3, 3, 0, body.length + 4, type, 0, 0, body.length, ...body);
}

/** Hellos for the PSK cipher suite (00a8), with only the secure renegotiation extension. */
const clientHello = handshakeRecord(1, `0303${"00".repeat(33)}000200a801000005ff01000100`);
const serverHello = handshakeRecord(2, `0303${"00".repeat(33)}00a8000005ff01000100`);
/** Parsing this message would fail with decode_error instead of unexpected_message. */
const malformedCertificate = handshakeRecord(11, "ffffffff");
const unexpectedMessage = 10;

test("a manager never parses a certificate from a client without the PSK", () =>
  withManager(async (server) => {
    const { address } = server;
    const [one, two] = [await join(server, 1), await join(server, 2)];
    const { certificate: cert, key } = one.credentials;
    await assert.rejects(secured(connect({ ...address, cert, key, ca: [], rejectUnauthorized: false })));
    for (const identity of [one.node, joinIdentity, "unknown"])
      await assert.rejects(connectOuter(address, identity, two.psk), /bad record mac/);

    const socket = connectTcp(address);
    socket.write(Buffer.concat([clientHello, malformedCertificate]));
    assert.equal((await buffer(socket)).at(-1), unexpectedMessage);
  }));

test("a node never parses a certificate from a server without the PSK", async (t) => {
  const ordinary = await listen(t, createTlsServer({ cert: manager.certificate, key: manager.key, ca: [] }));
  for (const address of [ordinary, (await fakeManager(t, "wrong key", manager)).address])
    await assert.rejects(clientFor(address, member).call(managerRoutes.status), rejected);

  const hostile = createServer((socket) => {
    socket.on("error", () => {}); // the node may reset it
    socket.once("data", () => socket.write(Buffer.concat([serverHello, malformedCertificate])));
  });
  const call = clientFor(await listen(t, hostile), member).call(managerRoutes.status);
  await assert.rejects(call, ({ cause }: WeftError) => /unexpected message/.test(String(cause)));
});

test("a manager accepts only a certificate that its CA issued to the PSK's owner", () =>
  withManager(async (server) => {
    const [one, two] = [await join(server, 1), await join(server, 2)];
    for (const [{ certificate, key }, message] of [
      [{ certificate: "", key: "" }, /Join the cluster first/],
      [manager, /issued by a different cluster/],
      [await newNode(one.credentials, "manager"), /issued by a different cluster/],
      [two.credentials, /belongs to a different node/],
    ] as const) {
      const client = clientFor(server.address, {
        ...one,
        credentials: { ...one.credentials, certificate, key },
      });
      await assert.rejects(client.call(managerRoutes.status), { ...rejected, message });
    }
  }));

test("verifies a cached certificate again when the CA bundle changes", () => {
  const certificate = new X509Certificate(worker.certificate);
  assert.equal(verifyPeer(certificate, `${foreignCa.certificate}\n${ca.certificate}`).id, worker.id);
  assert.throws(() => verifyPeer(certificate, foreignCa.certificate), rejected);
});

test("nodes and joining hosts send nothing to a server that poses as a manager", async (t) => {
  const token = createJoinToken(ca.certificate, 4789, systemRandom);
  const psk = digestOf(ca.certificate); // every worker can compute it
  const foreign = await newNode(foreignCa, "manager");
  for (const [impostor, code] of [
    [worker, "NOT_A_MANAGER"],
    [await newNode(worker, "manager"), "CERTIFICATE_REJECTED"],
    [foreign, "CERTIFICATE_REJECTED"],
    [{ ...foreign, ca: ca.certificate }, "CERTIFICATE_REJECTED"],
  ] as const) {
    const certificate = `${impostor.certificate}\n${impostor.ca}`;
    const { address, requests } = await fakeManager(t, psk, { ...impostor, certificate });
    await assert.rejects(clientFor(address, { ...member, psk }).call(managerRoutes.status), { code });
    await assert.rejects(joinCluster(clientDeps, address, token, nodeInfo(1)), { code });
    assert.deepEqual(requests, []);
  }
});

test("a node stops trusting a removed manager, even on an open connection", async (t) => {
  const { address, requests } = await fakeManager(t, member.psk, manager);
  let isRemoved = false;
  const connected = clientFor(address, member, () => isRemoved);
  await connected.call(managerRoutes.status);
  isRemoved = true;
  for (const client of [connected, clientFor(address, member, () => isRemoved)])
    await assert.rejects(client.call(managerRoutes.status), { code: "NOT_A_MANAGER" });
  assert.deepEqual(requests, ["status"]);
});

test("the inner layer requires TLS 1.3, rejects slow key exchanges and never resumes a session", () =>
  withManager(async (server) => {
    const { node, psk, credentials } = await join(server, 1);
    const start = async (options: ConnectionOptions) => {
      const socket = await connectOuter(server.address, node, psk);
      return connect({ ...innerTls(credentials), socket, rejectUnauthorized: false, ...options }).on(
        "error",
        () => {},
      );
    };
    await assert.rejects(secured(await start({ minVersion: "TLSv1.2", maxVersion: "TLSv1.2" })));
    await assert.rejects(secured(await start({ ecdhCurve: "P-521" })));
    const [session] = await once(await start({}), "session");
    assert.equal((await secured(await start({ session }))).isSessionReused(), false);
  }));
