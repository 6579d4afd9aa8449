import assert from "node:assert/strict";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import https from "node:https";
import { type AddressInfo, createServer, type Server } from "node:net";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { connect, createServer as createTlsServer, type TLSSocket } from "node:tls";
import {
  clientTls,
  createCa,
  createJoinToken,
  createSigningRequest,
  fetchCa,
  type NodeCredentials,
  peerOf,
  roleIn,
  roleOfToken,
  serverTls,
  signRequest,
} from "../../../src/cluster/certificates/index.ts";
import { type Id, isWeftError, newId, systemClock, systemRandom } from "../../../src/core/index.ts";
import { clockIn, newNode } from "./cluster-fixture.ts";

const host = "127.0.0.1";
const cluster = newId(systemRandom);
const ca = await createCa(cluster, systemClock);
const foreignCa = await createCa(cluster, systemClock); // impersonates this cluster's CA
const otherCa = await createCa(newId(systemRandom), systemClock);
const [manager, worker, removed] = [
  await newNode(ca, "manager"),
  await newNode(ca, "worker"),
  await newNode(ca, "manager"),
];
const isRemoved = (id: Id) => id === removed.id;
const tokens = {
  manager: createJoinToken(ca.certificate, 4789, systemRandom),
  worker: createJoinToken(ca.certificate, 4789, systemRandom),
};

const servers: Server[] = [];
after(() => {
  for (const server of servers) server.close();
});

async function listen(server: Server): Promise<number> {
  servers.push(server.listen(0, host));
  await once(server, "listening");
  return (server.address() as AddressInfo).port; // always a TCP address
}

/**
 * Starts a fake manager and returns its port. It replies with the caller's node ID or an authentication
 * error, except on `/join`, where it exchanges a join token and CSR for a certificate.
 */
function startManager(credentials: NodeCredentials): Promise<number> {
  const answer = async (request: IncomingMessage): Promise<string> => {
    const socket = request.socket as TLSSocket; // an HTTPS server
    if (request.url !== "/join") return peerOf(socket, ca.certificate).id;
    const joining = JSON.parse(await text(request));
    const node = { id: newId(systemRandom), role: roleOfToken(joining.token, tokens) };
    return signRequest(ca, joining.request, node, systemClock);
  };
  const server = https.createServer(serverTls(credentials), (request, response) => {
    answer(request).then(
      (body) => response.end(body),
      (error) => response.end(isWeftError(error) ? `${error.code}: ${error.message}` : String(error)),
    );
  });
  return listen(server);
}

/** Sends a request to a manager and returns the response body. */
async function send(
  port: number,
  client: Parameters<typeof clientTls>[0],
  path = "/worker",
  body = "",
): Promise<string> {
  const agent = new https.Agent(clientTls(client, isRemoved));
  const request = https.request({ agent, host, port, path, method: "POST" }).end(body);
  const [response] = await once(request, "response");
  return text(response);
}

const port = await startManager(manager);

test("a manager identifies the calling node by its certificate", async () => {
  assert.equal(await send(port, worker, "/worker"), worker.id);
  assert.equal(await send(port, manager, "/worker"), manager.id);
});

test("a manager rejects missing, untrusted, expired and not-yet-valid certificates with a reason", async () => {
  const trusting = { ca: ca.certificate };
  const signed = await newNode(worker, "manager");
  const signedByNode = { ...signed, certificate: `${signed.certificate}\n${worker.certificate}` };
  const cases = [
    [trusting, /^CERTIFICATE_REJECTED: .* Join the cluster first/],
    [await newNode(foreignCa, "manager"), /^CERTIFICATE_REJECTED: .* issued by a different cluster/],
    [await newNode(otherCa, "manager"), /^CERTIFICATE_REJECTED: .* issued by a different cluster/],
    [signedByNode, /^CERTIFICATE_REJECTED: .* issued by a different cluster/],
    [await newNode(ca, "manager", clockIn(-91)), /^CERTIFICATE_REJECTED: .* has expired/],
    [await newNode(ca, "manager", clockIn(1)), /^CERTIFICATE_REJECTED: .* not valid yet/],
  ] as const;
  for (const [client, answer] of cases) assert.match(await send(port, { ...client, ...trusting }), answer);
});

test("rejects an already connected node after its certificate expires or the CA is rotated", async (t) => {
  const server = createTlsServer(serverTls(manager));
  const node = connect({ ...clientTls(worker, isRemoved), host, port: await listen(server) });
  t.after(() => node.destroy());
  const [socket] = await once(server, "secureConnection");
  assert.equal(peerOf(socket, ca.certificate, clockIn(89)).id, worker.id);
  assert.throws(() => peerOf(socket, ca.certificate, clockIn(91)), /has expired\. Rejoin the cluster/);
  assert.equal(peerOf(socket, `${foreignCa.certificate}\n${ca.certificate}`).id, worker.id);
  assert.throws(() => peerOf(socket, foreignCa.certificate), /the CA has been rotated/);
});

test("a node rejects a server that is not a manager of its cluster", async () => {
  const cases = [
    [worker, "NOT_A_MANAGER"],
    [removed, "NOT_A_MANAGER"],
    [await newNode(foreignCa, "manager"), "SELF_SIGNED_CERT_IN_CHAIN"],
    [await newNode(otherCa, "manager"), "SELF_SIGNED_CERT_IN_CHAIN"],
    [await newNode(ca, "manager", clockIn(-91)), "CERT_HAS_EXPIRED"],
  ] as const;
  for (const [server, code] of cases) {
    const port = await startManager(server);
    await assert.rejects(send(port, worker), { code });
  }
});

test("a node that joins with a token gets the token's role", async () => {
  const signal = AbortSignal.timeout(10_000);
  const trusted = await fetchCa(tokens.worker, host, port, signal);
  const { key, request } = await createSigningRequest();
  const join = (token: string) => send(port, { ca: trusted }, "/join", JSON.stringify({ token, request }));
  assert.match(await join(createJoinToken(ca.certificate, 4789, systemRandom)), /^JOIN_TOKEN_REJECTED/);
  const node = { key, certificate: await join(tokens.worker), ca: trusted };
  assert.match(await send(port, node), /^[0-9a-f]{64}$/);
  assert.equal(roleIn(node.certificate), "worker");
});

test("fetching the CA during a join fails if the manager is unreachable or in a different cluster", async () => {
  const never = new AbortController().signal;
  const foreign = await startManager(await newNode(foreignCa, "manager"));
  await assert.rejects(fetchCa(tokens.worker, host, foreign, never), { code: "CERTIFICATE_REJECTED" });

  const silent = createServer((socket) =>
    socket.on("error", () => {}).once("data", () => abort.abort(new Error("too late"))),
  );
  const abort = new AbortController();
  const attempt = fetchCa(tokens.worker, host, await listen(silent), abort.signal);
  await assert.rejects(attempt, {
    code: "MANAGER_UNREACHABLE",
    message: /too late\)\. Check the address and make sure no firewall blocks \d+\/tcp$/,
  });

  const closed = createServer();
  const closedPort = await listen(closed);
  closed.close();
  await once(closed, "close");
  await assert.rejects(fetchCa(tokens.worker, host, closedPort, never), { code: "MANAGER_UNREACHABLE" });
});

test("the server requires TLS 1.3, rejects slow key exchanges and disables session resumption", async (t) => {
  const trusting = { host, port, ca: ca.certificate, checkServerIdentity: () => undefined };
  await assert.rejects(once(connect({ ...trusting, maxVersion: "TLSv1.2" }), "secureConnect"), {
    code: "ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION",
  });
  await assert.rejects(
    once(connect({ ...trusting, ecdhCurve: "P-521" }), "secureConnect"),
    /handshake failure/,
  );
  const first = connect(trusting);
  const [session] = await once(first, "session");
  first.destroy();
  const second = connect({ ...trusting, session });
  t.after(() => second.destroy());
  await once(second, "secureConnect");
  assert.equal(second.isSessionReused(), false);
});

test("connections with the same credentials share one OpenSSL context", async () => {
  const [one, other] = [await newNode(ca, "worker"), await newNode(ca, "worker")];
  const contextOf = (credentials: typeof one) => clientTls(credentials, () => false).secureContext;
  assert.equal(contextOf(one), contextOf(one));
  assert.notEqual(contextOf(one), contextOf(other));
});
