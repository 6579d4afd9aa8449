import { once } from "node:events";
import type { AddressInfo, Server, Socket } from "node:net";
import type { TestContext } from "node:test";
import { connect, createServer, type TLSSocket } from "node:tls";
import { innerTls, type NodeCredentials, outerTls } from "../../../src/cluster/certificates/index.ts";
import type { ManagerAddress } from "../../../src/cluster/records/member-record.ts";
import { RpcConnection } from "../../../src/cluster/rpc/connection.ts";

/** Listens on loopback until the test ends. */
export async function listen(t: TestContext, server: Server): Promise<ManagerAddress> {
  server.on("connection", (socket: Socket) => t.after(() => void socket.destroy()));
  t.after(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { host: "127.0.0.1", port: (server.address() as AddressInfo).port }; // a TCP address
}

/** Starts a server that knows `psk` and presents `credentials`. It records the names of its requests. */
export async function fakeManager(t: TestContext, psk: string, credentials: Omit<NodeCredentials, "ca">) {
  const requests: string[] = [];
  const inner = createServer(innerTls(credentials), (socket) => {
    new RpcConnection(socket, "manager", async ({ name }) => {
      requests.push(name);
      return { kind: "result", value: { HasQuorum: true, Restored: 0 } };
    });
  });
  const outer = createServer({ ...outerTls, pskCallback: () => Buffer.from(psk) }, (socket) =>
    inner.emit("connection", socket),
  );
  return { address: await listen(t, outer), requests };
}

/** Completes only the outer handshake. */
export function connectOuter(address: ManagerAddress, identity: string, psk: string): Promise<TLSSocket> {
  const pskCallback = () => ({ identity, psk: Buffer.from(psk) });
  return secured(connect({ ...address, ...outerTls, pskCallback, checkServerIdentity: () => undefined }));
}

/** Waits for a client's handshake, and ignores later errors such as a reset when the server closes. */
export async function secured(socket: TLSSocket): Promise<TLSSocket> {
  socket.on("error", () => {});
  await once(socket, "secureConnect");
  return socket;
}
