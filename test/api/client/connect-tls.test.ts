import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { createServer, type TLSSocket } from "node:tls";
import { connectTls } from "../../../src/api/index.ts";
import { clientTls, createCa, serverTls } from "../../../src/cluster/certificates/index.ts";
import { newId, systemClock, systemRandom } from "../../../src/core/index.ts";
import { newNode } from "../../cluster/certificates/cluster-fixture.ts";

const ca = await createCa(newId(systemRandom), systemClock);
const manager = await newNode(ca, "manager");

/** Returns both ends of a new connection once the TLS handshake completes. */
async function connected(t: TestContext): Promise<readonly [client: TLSSocket, server: TLSSocket]> {
  const server = createServer(serverTls(manager)).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo; // TCP listener
  const client = connectTls({ ...clientTls(manager, () => false), host: "127.0.0.1", port });
  t.after(() => client.destroy());
  const [[accepted]] = await Promise.all([once(server, "secureConnection"), once(client, "secureConnect")]);
  return [client, accepted];
}

test("delivers a large response in full even if the server disconnects before the client reads it", async (t) => {
  for (const bytes of [20_000, 4_000_000]) {
    const [client, server] = await connected(t);
    const response = Buffer.alloc(bytes, "answer");
    server.end(response);
    await once(client, "readable");
    assert.ok((await buffer(client)).equals(response));
  }
});

test("closes the client socket when the server disconnects", { timeout: 60_000 }, async (t) => {
  const [client, server] = await connected(t);
  server.destroy();
  await once(client.resume(), "close");
});
