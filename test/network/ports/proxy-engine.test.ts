import assert from "node:assert/strict";
import type { Socket as UdpSocket } from "node:dgram";
import type { Socket } from "node:net";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import { type EngineHost, withEngine } from "./engine-host.ts";
import { bindUdp, closed, connectTcp, serveTcp } from "./netns-sockets.ts";
import { sandboxAddress } from "./proxied-host.ts";

/** A client socket, with the data it received and how its connection ended. */
interface Client {
  readonly socket: Socket;
  readonly seen: { text: string; end: string | undefined };
}

function open(fixture: EngineHost, port: number): Client {
  const socket = connectTcp(fixture.host, "::1", port);
  const seen: Client["seen"] = { text: "", end: undefined };
  socket.on("data", (chunk: Buffer) => {
    seen.text += chunk;
  });
  socket.on("end", () => {
    seen.end ??= "end";
  });
  socket.on("error", (error: NodeJS.ErrnoException) => {
    seen.end ??= error.code ?? error.message;
  });
  return { socket, seen };
}

/** Shrinks the socket buffers between the proxy and the server so that they fill up predictably. */
function shrinkBuffers({ host, sandbox }: EngineHost): void {
  host.exec("sysctl", "-qw", "net.ipv4.tcp_wmem=4096 16384 16384");
  sandbox.exec("sysctl", "-qw", "net.ipv4.tcp_rmem=4096 8192 8192");
}

/** Whether 20 consecutive polls find no ready socket. */
function isIdle(fixture: EngineHost): boolean {
  return Array.from({ length: 20 }, () => fixture.pass(0)).every((count) => count === 0);
}

test("resets the client's connection if the connection to the target times out", async () => {
  await withEngine({ connectTimeoutMs: 5000 }, async (fixture) => {
    fixture.host.exec("ip", "neighbor", "add", "10.9.0.9", "lladdr", "02:00:00:00:00:09", "dev", "v0");
    const proxies = fixture.publish("8080:80").map((one) => ({ ...one, target: parseAddress("10.9.0.9") }));
    fixture.engine.serve(proxies);
    const { socket, seen } = open(fixture, 8080);
    await fixture.until("the client is accepted", () => fixture.engine.stats().openConnections === 1);
    fixture.pass(4000);
    fixture.pass(999);
    assert.equal(fixture.engine.stats().openConnections, 1);
    fixture.pass(1001);
    assert.equal(fixture.engine.stats().openConnections, 0);
    await fixture.until("the client is reset", () => seen.end === "ECONNRESET");
    assert.equal(fixture.engine.stats().counters.connectionFailures, 1);
    socket.destroy();
  });
});

test("closes connections when the target is unreachable or the client disconnects early", async () => {
  await withEngine({}, async (fixture) => {
    const [port] = fixture.publish("8080:80");
    assert.ok(port !== undefined);
    fixture.engine.serve([{ ...port, target: parseAddress("2001:db8:f::1") }]); // there is no route
    const { seen } = open(fixture, 8080);
    await fixture.until("the client is reset", () => seen.end === "ECONNRESET");
    fixture.engine.stop([port.id]);
    fixture.host.exec("ip", "neighbor", "add", "10.9.0.9", "lladdr", "02:00:00:00:00:09", "dev", "v0");
    fixture.engine.serve([{ ...port, target: parseAddress("10.9.0.9") }]);
    const early = open(fixture, 8080);
    await fixture.until("the client is accepted", () => fixture.engine.stats().openConnections === 1);
    early.socket.resetAndDestroy();
    await fixture.until("the connection closes", () => fixture.engine.stats().openConnections === 0);
    assert.deepEqual(
      [fixture.engine.stats().counters.connections, fixture.engine.stats().counters.connectionFailures],
      [2, 1],
    );
  });
});

test("queues new clients while the proxy is at its connection limit", async () => {
  await withEngine({ maxConnections: 150, maxConnectionsPerPort: 100 }, async (fixture) => {
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => socket.pipe(socket));
    fixture.engine.serve(fixture.publish("8080:80", "8081:80"));
    const served: Socket[] = [];
    let ended = 0;
    for (let i = 0; i < 1000; i++) {
      const { socket } = open(fixture, i % 2 === 0 ? 8080 : 8081);
      socket.once("data", () => served.push(socket));
      socket.once("end", () => ended++);
      socket.write("hello");
    }
    await fixture.until("150 clients are served", () => served.length === 150);
    // Queued clients must keep waiting while these connections stay open.
    for (let i = 0; i < 20; i++) fixture.pass(100);
    assert.equal(served.length, 150);
    let peak = 0;
    await fixture.until("all clients have finished", () => {
      peak = Math.max(peak, fixture.engine.stats().openConnections);
      for (const socket of served.splice(0)) socket.end();
      return ended === 1000;
    });
    assert.equal(peak, 150);
    const { counters, openConnections } = fixture.engine.stats();
    assert.deepEqual([openConnections, counters.connections, counters.connectionFailures], [0, 1000, 0]);
    await closed(server);
  });
});

test("one port cannot exhaust the global connection limit", async () => {
  await withEngine({ maxConnections: 6, maxConnectionsPerPort: 4 }, async (fixture) => {
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => socket.pipe(socket));
    fixture.engine.serve(fixture.publish("8080:80", "8081:80"));
    const greedy = Array.from({ length: 10 }, () => open(fixture, 8080));
    for (const { socket } of greedy) socket.write("x");
    await fixture.until("the port is at its limit", () => fixture.engine.stats().openConnections === 4);
    const other = open(fixture, 8081);
    other.socket.write("hello");
    await fixture.until("the second port responds", () => other.seen.text === "hello");
    assert.equal(greedy.filter(({ seen }) => seen.text === "x").length, 4);
    for (const { socket } of [...greedy, other]) socket.destroy();
    await fixture.until("the connections drain", () => fixture.engine.stats().counters.connections === 11);
    await fixture.until("the connections drain", () => fixture.engine.stats().openConnections === 0);
    await closed(server);
  });
});

test("does not busy-loop while a closing connection still has unread data", async () => {
  await withEngine({}, async (fixture) => {
    shrinkBuffers(fixture);
    const length = 49_152;
    const accepted: Socket[] = [];
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => accepted.push(socket), {
      pauseOnConnect: true,
    });
    fixture.engine.serve(fixture.publish("8080:80"));
    const { socket, seen } = open(fixture, 8080);
    await fixture.until("the target accepts", () => accepted.length === 1);
    const [target] = accepted;
    assert.ok(target !== undefined);
    target.end("that is all from here");
    await fixture.until("the client reads EOF", () => seen.end === "end");
    // Send more than the server can buffer, but less than Linux 6.1's initial 64 KiB receive window.
    socket.end(Buffer.alloc(length));
    // The target has already closed, so the client's FIN moves the connection to TIME_WAIT.
    await fixture.until("the client's FIN arrives", () =>
      fixture.host.exec("ss", "-Htan").includes("TIME-WAIT"),
    );
    await fixture.until("the engine is idle", () => isIdle(fixture));
    let received = 0;
    target.on("data", (chunk: Buffer) => {
      received += chunk.length;
    });
    target.resume();
    assert.ok(
      fixture.engine.stats().counters.bytesIn < length,
      "the target should not have accepted all the data yet",
    );
    await fixture.until("all data arrives", () => received === length);
    await fixture.until("the connection closes", () => fixture.engine.stats().openConnections === 0);
    await closed(server);
  });
});

test("a client reset closes the connection even if the target has stopped reading", async () => {
  await withEngine({}, async (fixture) => {
    shrinkBuffers(fixture);
    const accepted: Socket[] = [];
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => accepted.push(socket), {
      pauseOnConnect: true,
    });
    fixture.engine.serve(fixture.publish("8080:80"));
    const { socket } = open(fixture, 8080);
    socket.write(Buffer.alloc(32 << 20));
    const moved = () => fixture.engine.stats().counters.bytesIn > 0;
    await fixture.until("the transfer stalls", () => moved() && isIdle(fixture));
    socket.resetAndDestroy();
    await fixture.until("the connection closes", () => fixture.engine.stats().openConnections === 0);
    for (const one of accepted) one.destroy();
    await closed(server);
  });
});

/** Starts a UDP server in the sandbox that echoes only datagrams starting with an uppercase letter. */
async function serveUdp(fixture: EngineHost): Promise<UdpSocket> {
  const server = await bindUdp(fixture.sandbox, sandboxAddress, 53);
  server.on("message", (message, from) => {
    if (/^[A-Z]/.test(message.toString())) server.send(message, from.port, from.address);
  });
  return server;
}

/** Sends a datagram from each socket and waits until the proxy has forwarded them all. */
async function send(
  fixture: EngineHost,
  from: readonly UdpSocket[],
  text: string,
  port = 5353,
): Promise<void> {
  const expected = fixture.engine.stats().counters.bytesIn + from.length * text.length;
  for (const socket of from) socket.send(text, port, "::1");
  await fixture.until("all data is forwarded", () => fixture.engine.stats().counters.bytesIn === expected);
}

test("expires an idle UDP session after 30 s, or 120 s if the target has replied", async () => {
  await withEngine({}, async (fixture) => {
    const server = await serveUdp(fixture);
    fixture.engine.serve(fixture.publish("5353:53/udp"));
    const [quiet, active, replied] = await Promise.all([1, 2, 3].map(() => bindUdp(fixture.host, "::1")));
    assert.ok(quiet !== undefined && active !== undefined && replied !== undefined);
    const sessions = () => fixture.engine.stats().openSessions;
    await send(fixture, [quiet, active], "unanswered");
    await send(fixture, [replied], "Answered");
    await fixture.until("the reply is forwarded", () => fixture.engine.stats().counters.bytesOut === 8);
    fixture.pass(29_000);
    assert.equal(sessions(), 3);
    await send(fixture, [active], "still here");
    fixture.pass(1000);
    assert.equal(sessions(), 2, "the idle session expired");
    fixture.pass(28_999);
    assert.equal(sessions(), 2);
    fixture.pass(1000);
    assert.equal(sessions(), 1, "the refreshed session expired");
    fixture.pass(59_000);
    assert.equal(sessions(), 1);
    fixture.pass(1100);
    assert.equal(sessions(), 0);
    await send(fixture, [quiet], "anew");
    assert.equal(fixture.engine.stats().counters.sessions, 4);
    await Promise.all([quiet, active, replied, server].map(closed));
  });
});

test("evicts the least recently used UDP session when a session limit is reached", async () => {
  await withEngine({ maxSessionsPerPort: 3, maxSessions: 5 }, async (fixture) => {
    const server = await serveUdp(fixture);
    fixture.engine.serve(fixture.publish("5353:53/udp", "5354:53/udp"));
    const clients = await Promise.all([1, 2, 3, 4, 5, 6].map(() => bindUdp(fixture.host, "::1")));
    const [one, two, three, four, five, six] = clients;
    assert.ok(one && two && three && four && five && six);
    const stats = () => {
      const { openSessions, counters } = fixture.engine.stats();
      return [openSessions, counters.sessions];
    };
    for (const client of [one, two, three]) {
      await send(fixture, [client], "first");
      fixture.pass(1);
    }
    fixture.pass(1500);
    await send(fixture, [one], "used again");
    await send(fixture, [four], "a fourth");
    assert.deepEqual(stats(), [3, 4]);
    await send(fixture, [one, three, four], "these are left");
    assert.deepEqual(stats(), [3, 4]);
    await send(fixture, [five, six], "elsewhere", 5354);
    assert.deepEqual(stats(), [5, 6]);
    await send(fixture, [one], "elsewhere too", 5354);
    assert.deepEqual(stats(), [5, 7], "the global limit also causes eviction");
    await Promise.all([...clients, server].map(closed));
  });
});
