import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer as createHttpServer, type RequestListener } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import { createServer as createTcpServer } from "node:net";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { createSecureContext } from "node:tls";
import { type Clock, parseAddress, systemClock } from "../../../src/core/index.ts";
import { sendProbe } from "../../../src/diagnostics/trace/node/probe.ts";
import { inspectSockets, symptomOf } from "../../../src/diagnostics/trace/node/sockets.ts";
import type { TraceEvent } from "../../../src/diagnostics/trace/protocol/evidence.ts";
import { decodeTcpInfo } from "../../../src/linux/kernel/connection-state.ts";
import { socketAddress, sys } from "../../../src/linux/kernel/index.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";

const loopback = parseAddress("127.0.0.1");
const TCP_DEFER_ACCEPT = 9;

/** A clock whose waits take no time. */
function instantClock(): Clock {
  let now = 0;
  return {
    ...systemClock,
    monotonic: () => now,
    sleep: async (ms) => {
      now += ms;
      await turn();
    },
  };
}

/** Opens a dual-stack socket on port 80 that nothing reads from. */
function listenIn(netns: TestNetns, type: number = sys.SOCK_STREAM): number {
  netns.exec("ip", "link", "set", "lo", "up", "mtu", "1500");
  const fd = netns.run(() => sys.socket(sys.AF_INET6, type | sys.SOCK_NONBLOCK, 0));
  sys.bind(fd, socketAddress(parseAddress("::"), 80), "server");
  if (type === sys.SOCK_STREAM) sys.listen(fd, 8);
  return fd;
}

const send = (netns: TestNetns, spec: Partial<Parameters<typeof sendProbe>[1]>, probe = {}) =>
  sendProbe(
    netns.path,
    { kind: "connect", protocol: "tcp", port: 80, ...spec },
    { address: loopback, tag: 20_000, ...probe },
    systemClock,
  );

const arrival: TraceEvent = {
  ...{ probe: 0, direction: "forward", layer: "inner", level: "ip", hook: "input", edge: "end" },
  ...{
    source: loopback,
    sourcePort: 20_000,
    destination: loopback,
    destinationPort: 80,
    length: 60,
    rules: [],
  },
};

for (const address of ["127.0.0.1", "::1"])
  test(`a padded SYN to ${address} gets a reply without reaching the application`, () =>
    withNetns(1, async ([netns]) => {
      const server = listenIn(netns);
      const packet = (size: number, more = {}) => send(netns, { kind: "packet", ...more }, { address, size });
      const { result, errno } = await packet(1500);
      assert.deepEqual([result, errno], ["replied", undefined]);
      assert.equal((await packet(1501)).errno, "EMSGSIZE");
      assert.equal((await packet(1500, { port: 81 })).errno, "ECONNREFUSED");
      assert.equal(sys.acceptNow(server), undefined);
      assert.equal((await send(netns, {}, { address })).maxBytes, 1500);
      assert.equal((await packet(1500, { protocol: "icmp" })).reply, undefined);
      assert.equal((await packet(1501, { protocol: "icmp" })).reply, "fragmented");
      sys.close(server);
    }));

for (const deferSeconds of [0, 30])
  test(`sees whether a server with TCP_DEFER_ACCEPT=${deferSeconds} accepts, without sending data`, () =>
    withNetns(1, async ([netns]) => {
      const server = listenIn(netns);
      sys.setsockopt(server, sys.IPPROTO_TCP, TCP_DEFER_ACCEPT, deferSeconds);
      const inspect = () => inspectSockets(netns.path, { protocol: "tcp" }, [arrival], instantClock());
      assert.equal((await send(netns, {})).result, "replied");
      assert.deepEqual((await inspect()).unaccepted, [0]);
      const connection = sys.acceptNow(server) ?? assert.fail();
      assert.deepEqual(await inspect(), { unaccepted: [], symptoms: [] });
      assert.equal(sys.recvNow(connection, Buffer.alloc(1), "test"), 0);
      for (const fd of [connection, server]) sys.close(fd);
    }));

test("sees whether a UDP server reads its empty datagram", () =>
  withNetns(1, async ([netns]) => {
    const server = listenIn(netns, sys.SOCK_DGRAM);
    const inspect = () => inspectSockets(netns.path, { protocol: "udp" }, [arrival], instantClock());
    await send(netns, { protocol: "udp", kind: "sample", timeoutMs: 0 });
    assert.deepEqual(await inspect(), { unaccepted: [0] });
    assert.equal(sys.recvNow(server, Buffer.alloc(1), "test"), 0);
    assert.deepEqual(await inspect(), { unaccepted: [] });
    sys.close(server);
  }));

test("tells stalled connections from busy ones", () => {
  const idle = {
    ...decodeTcpInfo(Buffer.of(1)),
    port: 80,
    peer: loopback,
    peerPort: 1,
    isOwned: true,
    unreadBytes: 0,
  };
  const unread = { unreadBytes: 9, receivedBytes: 9, sinceReceivedMs: 6000 };
  for (const [changes, expected] of [
    [{ sinceSentMs: 1e6, sinceReceivedMs: 1e6 }, undefined],
    [{ timeouts: 3 }, undefined],
    [{ timeouts: 4 }, "unacknowledged"],
    [{ isConnecting: true, timeouts: 4 }, "connecting"],
    [unread, "unread"],
    [{ ...unread, sinceReceivedMs: 4000 }, undefined],
    [{ ...unread, receivedBytes: 90 }, undefined],
    [{ ...unread, sent: 1 }, undefined],
    [{ unsentBytes: 1e6, sinceSentMs: 10 }, undefined],
    [{ unsentBytes: 1e6, sinceSentMs: 6000 }, "blocked"],
    [{ sent: 1000, retransmitted: 20 }, undefined],
    [{ sent: 1000, retransmitted: 40 }, "retransmitting"],
  ] as const)
    assert.equal(symptomOf({ ...idle, ...changes }, "server"), expected, JSON.stringify(changes));
  assert.equal(symptomOf({ ...idle, ...unread }, "client"), undefined);
});

const respond: RequestListener = ({ url, headers }, response) => {
  if (url === "/cut") response.write("abc", () => response.destroy());
  else if (url !== "/hang") response.end(url === "/huge" ? Buffer.alloc(30e6) : headers.host);
};

for (const TLS of [false, true])
  test(`times the phases of an ${TLS ? "HTTPS" : "HTTP"} request and reports the one that fails`, () =>
    withNetns(1, async ([netns]) => {
      const selfSigned = "req -x509 -newkey ed25519 -nodes -subj /CN=api -keyout -".split(" ");
      const pem = execFileSync("openssl", selfSigned, { stdio: "pipe" });
      const server = TLS ? createHttpsServer({ key: pem, cert: pem }, respond) : createHttpServer(respond);
      await once(server.listen({ fd: listenIn(netns) }), "listening");
      let tag = 20_000;
      const get = async (Path: string, more = {}, timeoutMs = 60_000) => {
        const request = { host: "api", Path, TLS, Insecure: true, ...more };
        return (
          (await send(netns, { kind: "established", request, timeoutMs }, { tag: tag++ })).http ??
          assert.fail()
        );
      };
      try {
        const { timings, ...rest } = await get("/");
        assert.deepEqual(rest, { status: 200, isComplete: true, bodyBytes: (TLS ? "api:80" : "api").length });
        assert.deepEqual(Object.keys(timings), ["Connect", ...(TLS ? ["TLS"] : []), "FirstByte", "Body"]);
        assert.equal((await get("/cut")).failure?.phase, "Body");
        assert.ok((await get("/huge")).bodyBytes < 10e6);
        assert.equal(((await get("/hang", {}, 1)).failure ?? assert.fail()).error, undefined);
        assert.equal((await get("/", { TLS: true, Insecure: false })).failure?.phase, "TLS");
        for (const ca of TLS ? [[pem], []] : []) {
          const spec = {
            request: { host: "api", Path: "/", TLS },
            timeoutMs: 60_000,
            trust: createSecureContext({ ca }),
          };
          const { http } = await send(netns, spec, { tag: tag++ });
          assert.match(
            String(http?.status ?? http?.failure?.error),
            ca.length > 0 ? /200/ : /server's issuer/,
          );
        }
      } finally {
        server.closeAllConnections();
        await once(server.close(), "close");
      }
    }));

test("reads what a server sends first, as a reply that isn't HTTP or as its parting words", () =>
  withNetns(1, async ([netns]) => {
    const server = createTcpServer((socket) =>
      socket
        .on("error", () => {})
        .resume()
        .end("-DENIED go away\r\n"),
    );
    await once(server.listen({ fd: listenIn(netns) }), "listening");
    try {
      const request = { host: "api", Path: "/", TLS: false };
      const { http } = await send(
        netns,
        { kind: "established", request, timeoutMs: 60_000 },
        { tag: 20_000 },
      );
      assert.equal(http?.failure?.isGarbled, true);
      assert.equal((await send(netns, { kind: "hold" }, { tag: 20_001 })).parting, "-DENIED go away");
    } finally {
      server.close();
    }
  }));
