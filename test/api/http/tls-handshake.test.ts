import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { connect as connectTls, createSecureContext, type TLSSocket } from "node:tls";
import {
  answerHandshake,
  expectBody,
  expectStream,
  type HandshakeLimits,
} from "../../../src/api/http/tls-handshake.ts";
import { clientTls, createCa, handshakeLimits, serverTls } from "../../../src/cluster/certificates/index.ts";
import { newId, systemClock, systemRandom } from "../../../src/core/index.ts";
import { newNode } from "../../cluster/certificates/cluster-fixture.ts";

const ca = await createCa(newId(systemRandom), systemClock);
const context = createSecureContext(serverTls(await newNode(ca, "manager")));
const worker = clientTls(await newNode(ca, "worker"), () => false);

/** Both ends of a TCP connection, and the server's TLS socket. */
interface Ends {
  readonly client: Socket;
  readonly connection: Socket;
  readonly socket: TLSSocket;
}

async function withConnection(limits: HandshakeLimits, work: (ends: Ends) => Promise<void>): Promise<void> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo; // it listens on a port
  const client = connect(port, "127.0.0.1").on("error", () => {}); // the server may reset it
  const [connection] = (await once(server, "connection")) as [Socket]; // the event's argument
  try {
    await work({ client, connection, socket: answerHandshake(connection, context, limits) });
  } finally {
    client.destroy();
    connection.destroy();
    server.close();
  }
}

const shakeHands = (socket: Socket) => connectTls({ socket, ...worker }).on("error", () => {}); // as above

/** Returns the header of a TLS record that announces so many bytes. */
const header = (type: number, length: number) => Buffer.from([type, 3, 3, length >> 8, length & 255]);

test("a body that follows the handshake at once arrives whole when it is expected, and so does its end", () =>
  withConnection(handshakeLimits, async ({ client, socket }) => {
    const request = systemRandom.bytes(300_000);
    shakeHands(client).end(request);
    await once(socket, "secure");
    assert.deepEqual([socket.remoteAddress, socket.remotePort], ["127.0.0.1", client.localPort]);
    assert.ok(socket.getPeerCertificate().raw.length > 0);
    expectBody(socket, request.length);
    assert.ok((await buffer(socket)).equals(request));
  }));

/** Sends records, and admits requests with these sizes of bodies. Returns how many bytes the server had before each admission. */
async function bytesBefore(
  records: readonly Buffer[],
  bodies: readonly number[],
): Promise<readonly number[]> {
  const counts: number[] = [];
  await withConnection(handshakeLimits, async ({ client, connection, socket }) => {
    const writer = shakeHands(client);
    await once(socket, "secure");
    let received = 0;
    socket.on("data", (chunk: Buffer) => {
      received += chunk.length;
    });
    for (const record of records) await new Promise((resolve) => writer.write(record, resolve));
    for (const bodyBytes of bodies) {
      do await nextTurn();
      while (!connection.isPaused());
      counts.push(received);
      expectBody(socket, bodyBytes);
    }
  });
  return counts;
}

const recordsOf = (count: number, bytes: number) => Array.from({ length: count }, () => Buffer.alloc(bytes));

test("OpenSSL gets 16 records for a head, and more only for each request that was admitted", async () => {
  assert.deepEqual(await bytesBefore(recordsOf(100, 1), [0, 16_385, 0]), [16, 32, 51]);
});

test("OpenSSL gets one record beyond the bytes of a head and of the expected body", async () => {
  assert.deepEqual(await bytesBefore(recordsOf(20, 1000), [4000, 0]), [3000, 9000]);
});

test("a handshake stops where it passes one of its two limits", async () => {
  for (const limit of [{ plainBytes: 100 }, { encryptedBytes: 400 }])
    await withConnection({ ...handshakeLimits, ...limit }, async ({ client, connection, socket }) => {
      shakeHands(client);
      const outcome = (emitter: Socket, event: string) => once(emitter, event).then(() => event);
      assert.equal(await Promise.race([outcome(connection, "pause"), outcome(socket, "secure")]), "pause");
    });
});

test("the limit counts all records together, also those that come in pieces", () =>
  withConnection({ plainBytes: 30, encryptedBytes: 0 }, async ({ client, connection }) => {
    // Each record is a part of a hello of 1000 bytes, so OpenSSL waits for more.
    const record = Buffer.concat([header(22, 10), Buffer.from([1, 0, 3, 232, 3, 3, 0, 0, 0, 0])]);
    const paused: boolean[] = [];
    for (const piece of [
      record.subarray(0, 3),
      record.subarray(3, 9),
      record.subarray(9),
      record,
      header(22, 1),
    ]) {
      client.write(piece);
      await once(connection, "data");
      await nextTurn();
      paused.push(connection.isPaused());
    }
    assert.deepEqual([paused, connection.destroyed], [[false, false, false, false, true], false]);
  }));

test("records that follow the socket's end do not crash the process", () =>
  withConnection(handshakeLimits, async ({ client, connection, socket }) => {
    const writer = shakeHands(client);
    await once(socket, "secure");
    socket.once("data", () => socket.destroy());
    connection.pause(); // both records have to arrive at once
    for (const record of recordsOf(2, 10)) await new Promise((resolve) => writer.write(record, resolve));
    while (connection.readableLength < 64) await nextTurn();
    connection.read();
    await once(connection, "close");
  }));

test("the TCP connection and the TLS socket end together", async () => {
  const endings: readonly ((ends: Ends) => unknown)[] = [
    ({ client }) => client.resetAndDestroy(),
    ({ connection }) => connection.destroy(),
    ({ socket }) => socket.destroy(),
    ({ client }) => client.write(Buffer.concat([header(22, 4), Buffer.from([99, 0, 0, 0])])), // no hello
  ];
  for (const end of endings)
    await withConnection(handshakeLimits, async (ends) => {
      const closed = [ends.connection, ends.socket].map(
        (one) => new Promise((resolve) => one.once("close", resolve)),
      );
      end(ends);
      await Promise.all(closed);
    });
});

test("a stream has no limit, but the server takes it only as fast as it is read", () =>
  withConnection(handshakeLimits, async ({ client, connection, socket }) => {
    const sent = Buffer.alloc(3_000_000, "x");
    shakeHands(client).end(sent);
    await once(socket, "secure");
    expectStream(socket);
    for (let turn = 0; turn < 500; turn++) await nextTurn();
    assert.ok(connection.bytesRead < 1_000_000, `it has read ${connection.bytesRead} bytes`);
    assert.ok((await buffer(socket)).equals(sent));
  }));
