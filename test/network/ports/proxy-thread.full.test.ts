import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import type { Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import type { Socket } from "node:net";
import { test } from "node:test";
import { promisify } from "node:util";
import { isWeftError, parseAddress, type WeftError } from "../../../src/core/index.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { type PortProxy, RestartingProxies } from "../../../src/network/ports/index.ts";
import { startProxyThread } from "../../../src/network/ports/proxy-thread.ts";
import { until } from "../../e2e/until.ts";
import { bindIn, bindUdp, closed, connectTcp, serveTcp } from "./netns-sockets.ts";
import { checkPortProxies } from "./port-proxies-compliance.ts";
import { type ProxiedHost, sandboxAddress, withProxiedHost } from "./proxied-host.ts";

interface ServiceFixture extends ProxiedHost {
  readonly service: RestartingProxies;
}

const openFdCount = () => readdirSync("/proc/self/fd").length;

/** Runs `work` with a proxy service and checks for descriptor leaks. */
async function withService(work: (fixture: ServiceFixture) => Promise<void>): Promise<void> {
  await withProxiedHost(async (fixture) => {
    const before = openFdCount();
    const service = new RestartingProxies(fixture.host.path);
    await service.serve([]); // starts the thread
    try {
      await work({ ...fixture, service });
    } finally {
      await service.close();
      fixture.ports.close();
    }
    await until("every descriptor is closed", () => openFdCount() <= before);
  });
}

/** Reads from a socket until EOF. */
async function read(socket: Socket): Promise<Buffer> {
  const chunks: Buffer[] = [];
  socket.on("data", (chunk: Buffer) => chunks.push(chunk));
  await once(socket, "end");
  return Buffer.concat(chunks);
}

/** Resolves with "end" on a clean close, or else with the socket's error code. */
async function endOf(socket: Socket): Promise<string> {
  return new Promise((resolve) => {
    socket.on("error", (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
    socket.on("end", () => resolve("end"));
    socket.resume();
  });
}

/** Sends a datagram and returns the reply with its source address. */
async function ask(socket: UdpSocket, text: string, port: number, address: string): Promise<string> {
  const replied = once(socket, "message");
  socket.send(text, port, address);
  const [message, from] = await replied;
  return `${message} from ${from.address}:${from.port}`;
}

/** Starts a UDP server that echoes each datagram in uppercase. */
async function serveUdp(fixture: ProxiedHost, port: number): Promise<UdpSocket> {
  const server = await bindUdp(fixture.sandbox, sandboxAddress, port);
  server.on("message", (message, from) =>
    server.send(message.toString().toUpperCase(), from.port, from.address),
  );
  return server;
}

test("proxies TCP from IPv4 and IPv6 host addresses to an IPv4-only container", async () => {
  await withService(async (fixture) => {
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => socket.pipe(socket));
    await fixture.service.serve(fixture.publish("8080:80"));
    for (const address of ["::1", "2001:db8::1", "127.0.0.1", "192.0.2.2", "10.9.0.1"]) {
      const client = connectTcp(fixture.host, address, 8080);
      client.end(`hello from ${address}`);
      assert.equal((await read(client)).toString(), `hello from ${address}`);
    }
    const { counters, ports, openConnections } = await fixture.service.stats();
    assert.deepEqual([ports, openConnections, counters.connections], [1, 0, 5]);
    assert.ok(counters.bytesIn > 0 && counters.bytesIn === counters.bytesOut);
    await closed(server);
  });
});

test("a dual-stack socket can route IPv4 and IPv6 clients to different targets", async () => {
  await withService(async (fixture) => {
    const servers = await Promise.all(
      [80, 81].map((port) =>
        serveTcp(fixture.sandbox, [sandboxAddress, port], (socket) => socket.end(`from ${port}`)),
      ),
    );
    const udpServers = await Promise.all([53, 54].map((port) => serveUdp(fixture, port)));
    const ipv4Target = (port: number) => ({ address: parseAddress(sandboxAddress), port });
    const [tcp, udp] = fixture.publish("8080:81", "5353:54/udp");
    assert.ok(tcp !== undefined && udp !== undefined);
    await fixture.service.serve([
      { ...tcp, ipv4Target: ipv4Target(80) },
      { ...udp, ipv4Target: ipv4Target(53) },
    ]);
    udpServers[0]?.removeAllListeners("message");
    udpServers[0]?.on("message", (_message, from) => udpServers[0]?.send("other", from.port, from.address));
    for (const [address, port, response] of [
      ["127.0.0.1", 80, "other"],
      ["::1", 81, "HELLO"],
      ["192.0.2.1", 80, "other"],
      ["2001:db8::1", 81, "HELLO"],
    ] as const) {
      const client = connectTcp(fixture.host, address, 8080);
      assert.equal((await read(client)).toString(), `from ${port}`);
      client.destroy();
      const udpClient = await bindUdp(fixture.host, address);
      assert.equal(await ask(udpClient, "hello", 5353, address), `${response} from ${address}:5353`);
      await closed(udpClient);
    }
    await Promise.all([...servers, ...udpServers].map(closed));
  });
});

test("serves a connection that was opened before the proxy started", async () => {
  await withService(async (fixture) => {
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => socket.pipe(socket));
    const proxies = fixture.publish("8080:80");
    const client = connectTcp(fixture.host, "::1", 8080);
    client.end("early");
    await fixture.service.serve(proxies);
    assert.equal((await read(client)).toString(), "early");
    await closed(server);
  });
});

test("forwards a large transfer intact in both directions and applies backpressure", async () => {
  await withService(async (fixture) => {
    const accepted: Socket[] = [];
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => accepted.push(socket), {
      pauseOnConnect: true,
    });
    await fixture.service.serve(fixture.publish("8080:80"));
    const client = connectTcp(fixture.host, "::1", 8080);
    const block = randomBytes(1 << 20);
    const blocks = 64;
    const expected = createHash("sha256");
    for (let i = 0; i < blocks; i++) {
      expected.update(block);
      client.write(block);
    }
    client.end();
    // The kernel buffers a few MB on each side (see net.ipv4.tcp_rmem and tcp_wmem).
    let passed = -1;
    await until("the proxy stops forwarding", async () => {
      const { counters } = await fixture.service.stats();
      const hasStopped = counters.bytesIn === passed && counters.bytesIn > 0;
      passed = counters.bytesIn;
      return hasStopped;
    });
    assert.ok(passed < (blocks << 20) / 2, `${passed} bytes were forwarded`);
    const [socket] = accepted;
    assert.ok(socket !== undefined);
    const digest = createHash("sha256");
    socket.on("data", (chunk: Buffer) => digest.update(chunk));
    socket.resume();
    await once(socket, "end");
    const sum = digest.digest("hex");
    assert.equal(sum, expected.digest("hex"));
    const back = read(client);
    for (let i = 0; i < blocks; i++) socket.write(block);
    socket.end();
    assert.equal(
      createHash("sha256")
        .update(await back)
        .digest("hex"),
      sum,
    );
    const { counters } = await fixture.service.stats();
    assert.deepEqual([counters.bytesIn, counters.bytesOut], [blocks << 20, blocks << 20]);
    await closed(server);
  });
});

test("supports TCP half-close from either side", async () => {
  await withService(async (fixture) => {
    const accepted: Socket[] = [];
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => accepted.push(socket));
    await fixture.service.serve(fixture.publish("8080:80"));
    for (const first of ["client", "server"]) {
      const client = connectTcp(fixture.host, "::1", 8080);
      await until("the target accepts the connection", () => accepted.length > 0);
      const socket = accepted.pop();
      assert.ok(socket !== undefined);
      const [early, late] = first === "client" ? [client, socket] : [socket, client];
      const received = read(late);
      early.end("that is all");
      assert.equal((await received).toString(), "that is all");
      const response = read(early);
      late.write("but ");
      late.end("not here");
      assert.equal((await response).toString(), "but not here");
    }
    await closed(server);
  });
});

test("propagates TCP resets between the client and the container", async () => {
  await withService(async (fixture) => {
    await fixture.service.serve(fixture.publish("8080:80"));
    const refused = connectTcp(fixture.host, "::1", 8080);
    assert.equal(await endOf(refused), "ECONNRESET");
    const accepted: Socket[] = [];
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => accepted.push(socket));
    const connect = async () => {
      const client = connectTcp(fixture.host, "::1", 8080);
      await until("the target accepts the connection", () => accepted.length > 0);
      const socket = accepted.pop();
      assert.ok(socket !== undefined);
      return { client, socket };
    };
    const one = await connect();
    one.socket.resetAndDestroy();
    assert.equal(await endOf(one.client), "ECONNRESET");
    const other = await connect();
    other.client.resetAndDestroy();
    assert.equal(await endOf(other.socket), "ECONNRESET");
    const { counters, openConnections } = await fixture.service.stats();
    assert.deepEqual([counters.connections, counters.connectionFailures, openConnections], [3, 1, 0]);
    await closed(server);
  });
});

test("data sent before a reset still arrives", async () => {
  await withService(async (fixture) => {
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => {
      socket.on("error", () => {});
      socket.end("goodbye", () => socket.destroy()); // unread client data makes the kernel send a reset
    });
    await fixture.service.serve(fixture.publish("8080:80"));
    const client = connectTcp(fixture.host, "::1", 8080);
    client.write("are you there?");
    assert.equal((await read(client)).toString(), "goodbye");
    client.destroy();
    await closed(server);
  });
});

test("sends UDP replies from the address that the client sent to", async () => {
  await withService(async (fixture) => {
    const server = await serveUdp(fixture, 53);
    await fixture.service.serve(fixture.publish("5353:53/udp"));
    for (const [from, to] of [
      ["::1", "::1"],
      ["::", "2001:db8::1"],
      ["2001:db8::1", "2001:db8::2"], // the kernel would choose the client's own address as the source
      ["127.0.0.1", "127.0.0.1"],
      ["0.0.0.0", "192.0.2.1"],
      ["192.0.2.1", "192.0.2.2"],
      ["0.0.0.0", "10.9.0.1"],
    ] as const) {
      const [one, other] = await Promise.all([bindUdp(fixture.host, from), bindUdp(fixture.host, from)]);
      const responses = await Promise.all([ask(one, "one", 5353, to), ask(other, "other", 5353, to)]);
      assert.deepEqual(responses, [`ONE from ${to}:5353`, `OTHER from ${to}:5353`]);
      assert.equal(await ask(one, "again", 5353, to), `AGAIN from ${to}:5353`);
      await Promise.all([closed(one), closed(other)]);
    }
    const { counters, openSessions } = await fixture.service.stats();
    assert.deepEqual([counters.sessions, openSessions], [14, 14]);
    await closed(server);
  });
});

test("replies to UDP broadcast and multicast from the interface's address", async () => {
  await withService(async (fixture) => {
    const { host, sandbox, service } = fixture;
    host.exec("ip", "address", "add", "fe80::1/64", "dev", "v0", "nodad");
    sandbox.exec("ip", "address", "add", "fe80::2/64", "dev", "v1", "nodad");
    const server = await serveUdp(fixture, 53);
    await service.serve(fixture.publish("5353:53/udp"));
    const v4 = await bindUdp(sandbox, sandboxAddress);
    v4.setBroadcast(true);
    const v6 = await bindUdp(sandbox, "::");
    for (const address of ["10.9.0.255", "255.255.255.255", "224.0.0.1"])
      assert.equal(await ask(v4, "who is there", 5353, address), "WHO IS THERE from 10.9.0.1:5353");
    assert.match(await ask(v6, "hello", 5353, "ff02::1"), /^HELLO from fe80::.*:5353$/);
    await Promise.all([v4, v6, server].map(closed));
  });
});

test("keeps separate UDP sessions when one client uses two host addresses", async () => {
  await withService(async (fixture) => {
    const server = await serveUdp(fixture, 53);
    await fixture.service.serve(fixture.publish("5353:53/udp"));
    const client = await bindUdp(fixture.host, "::1");
    for (let round = 0; round < 2; round++)
      for (const address of ["2001:db8::1", "2001:db8::2"])
        assert.equal(await ask(client, "x", 5353, address), `X from ${address}:5353`);
    assert.equal((await fixture.service.stats()).openSessions, 2);
    await Promise.all([closed(client), closed(server)]);
  });
});

test("forwards datagrams of all sizes, including empty ones", async () => {
  await withService(async (fixture) => {
    const server = await bindUdp(fixture.sandbox, sandboxAddress, 53);
    server.on("message", (message, from) => server.send(message, from.port, from.address));
    await fixture.service.serve(fixture.publish("5353:53/udp"));
    const client = await bindUdp(fixture.host, "::1");
    for (const length of [0, 1, 1500, 9000, 65_000]) {
      const sent = randomBytes(length);
      const replied = once(client, "message");
      client.send(sent, 5353, "::1");
      const [message] = await replied;
      assert.deepEqual(message, sent);
    }
    await Promise.all([closed(client), closed(server)]);
  });
});

test("recreates a UDP session after an ICMP port unreachable error", async () => {
  await withService(async (fixture) => {
    await fixture.service.serve(fixture.publish("5353:53/udp"));
    const client = await bindUdp(fixture.host, "::1");
    client.send("nobody there", 5353, "::1");
    await until(
      "the session failure is counted",
      async () => (await fixture.service.stats()).counters.sessionFailures === 1,
    );
    assert.equal((await fixture.service.stats()).openSessions, 0);
    const server = await serveUdp(fixture, 53);
    assert.equal(await ask(client, "now", 5353, "::1"), "NOW from ::1:5353");
    await Promise.all([closed(client), closed(server)]);
  });
});

test("stopping one port's proxy leaves connections on other ports open", async () => {
  await withService(async (fixture) => {
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => {
      socket.on("error", () => {});
      socket.pipe(socket);
    });
    const [one, other] = [fixture.publish("8080:80"), fixture.publish("8081:80")];
    await fixture.service.serve([...one, ...other]);
    const clients = [8080, 8081].map((port) => connectTcp(fixture.host, "::1", port));
    const [gone, stays] = clients;
    assert.ok(gone !== undefined && stays !== undefined);
    for (const client of clients) {
      client.write("hello");
      await once(client, "data");
    }
    const ended = endOf(gone);
    const ids = one.map(({ id }) => id);
    await fixture.service.stop(ids);
    await fixture.service.stop([...ids, "none"]);
    assert.equal(await ended, "ECONNRESET");
    stays.write("still");
    assert.equal(String((await once(stays, "data"))[0]), "still");
    fixture.ports.release(
      "owner",
      fixture.ports.bindings.filter(({ hostPort }) => hostPort === 8080),
    );
    sys.close(bindIn(fixture.host, "::", 8080, sys.SOCK_STREAM));
    await fixture.service.serve(fixture.publish("8080:80"));
    const again = connectTcp(fixture.host, "::1", 8080);
    again.end("again");
    assert.equal((await read(again)).toString(), "again");
    stays.destroy();
    await closed(server);
  });
});

test("starts none of the proxies in a batch if one is invalid", async () => {
  await withService(async (fixture) => {
    const [first, ...rest] = fixture.publish("8080:80", "8081:80", "5353:53/udp");
    assert.ok(first !== undefined);
    const before = openFdCount();
    const conflict = (error: unknown) =>
      isWeftError(error, "OBJECT_CONFLICT") && error.message.includes(first.id);
    await assert.rejects(fixture.service.serve([first, ...rest, first]), conflict);
    const kernel = (error: unknown) => isWeftError(error, "KERNEL");
    await assert.rejects(fixture.service.serve([first, { ...first, id: "closed", fd: 1 << 20 }]), kernel);
    const udp = rest.find(({ protocol }) => protocol === "udp");
    assert.ok(udp !== undefined);
    const wrong: readonly PortProxy[] = [
      { ...udp, id: "wrong", protocol: "tcp" },
      { ...first, id: "wrong", protocol: "udp" },
      { ...first, id: "wrong", fd: 0 },
    ];
    for (const one of wrong) await assert.rejects(fixture.service.serve([first, one]), kernel);
    const unbound = bindIn(fixture.host, "127.0.0.1", 0, sys.SOCK_STREAM);
    await assert.rejects(fixture.service.serve([{ ...first, fd: unbound }]), kernel);
    sys.close(unbound);
    assert.equal((await fixture.service.stats()).ports, 0);
    assert.equal(openFdCount(), before);
    await fixture.service.serve([first]);
    await assert.rejects(fixture.service.serve([...rest, first]), conflict);
    const stopped = fixture.service.stop([first.id]);
    await fixture.service.serve([first, ...rest]);
    await stopped;
    assert.equal((await fixture.service.stats()).ports, 3);
    await fixture.service.stop([first, ...rest].map(({ id }) => id));
    assert.equal(openFdCount(), before);
  });
});

test("the userland proxy passes the same contract tests as the in-memory fake", async () => {
  await withProxiedHost(async (fixture) => {
    const before = openFdCount();
    await checkPortProxies(
      new RestartingProxies(fixture.host.path),
      fixture.publish("8080:80", "8081:80", "5353:53/udp"),
    );
    fixture.ports.close();
    await until("every descriptor is closed", () => openFdCount() <= before);
  });
});

test("serves 1,000 ports concurrently", async () => {
  await withService(async (fixture) => {
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => socket.pipe(socket));
    const proxies = fixture.publish(...Array.from({ length: 1000 }, () => "80"));
    await fixture.service.serve(proxies);
    assert.equal((await fixture.service.stats()).ports, 1000);
    const port = fixture.ports.bindings.at(-1)?.hostPort ?? 0;
    const client = connectTcp(fixture.host, "::1", port);
    client.end("the last one");
    assert.equal((await read(client)).toString(), "the last one");
    await fixture.service.stop(proxies.map(({ id }) => id));
    assert.equal((await fixture.service.stats()).ports, 0);
    await closed(server);
  });
});

test("shutting down the proxy resets all open connections", async () => {
  await withService(async (fixture) => {
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => {
      socket.on("error", () => {});
      socket.pipe(socket);
    });
    const proxies = fixture.publish("8080:80", "5353:53/udp");
    await fixture.service.serve(proxies);
    const client = connectTcp(fixture.host, "::1", 8080);
    client.write("hello");
    await once(client, "data");
    const ended = endOf(client);
    await Promise.all([fixture.service.close(), fixture.service.close()]);
    assert.equal(await ended, "ECONNRESET");
    const isClosed = (error: unknown) => isWeftError(error, "CONTROLLER_CLOSED");
    await assert.rejects(fixture.service.serve(proxies), isClosed);
    await assert.rejects(fixture.service.stop([]), isClosed);
    await assert.rejects(fixture.service.stats(), isClosed);
    await closed(server);
  });
});

test("reports a worker crash without leaking descriptors or losing port reservations", async () => {
  await withProxiedHost(async (fixture) => {
    const server = await serveTcp(fixture.sandbox, [sandboxAddress, 80], (socket) => {
      socket.on("error", () => {});
      socket.pipe(socket);
    });
    const echo = await serveUdp(fixture, 53);
    const proxies = fixture.publish("8080:80", "5353:53/udp");
    const before = openFdCount();
    const worker = new URL("./crashing-proxy-worker.ts", import.meta.url);
    const thread = startProxyThread(fixture.host.path, [], worker);
    const failures: WeftError[] = [];
    thread.failures.subscribe((error) => failures.push(error));
    await thread.call("serve", proxies);
    const client = connectTcp(fixture.host, "::1", 8080);
    client.write("hello");
    await once(client, "data");
    const ended = endOf(client);
    const udpClient = await bindUdp(fixture.host, "::1");
    await ask(udpClient, "hello", 5353, "::1");
    const crashed = (error: unknown) => isWeftError(error, "INTERNAL") && /test crash/.test(error.message);
    await assert.rejects(thread.call("stats"), crashed);
    assert.match(await ended, /end|ECONNRESET/);
    await assert.rejects(thread.call("serve", proxies), crashed);
    await assert.rejects(thread.call("stop", []), crashed);
    assert.equal(failures.length, 1);
    await thread.close();
    client.destroy();
    await closed(udpClient);
    await until("every descriptor is closed", () => openFdCount() === before);
    const next = startProxyThread(fixture.host.path, proxies);
    assert.equal((await next.call("stats")).ports, 2);
    const again = connectTcp(fixture.host, "::1", 8080);
    again.end("again");
    assert.equal((await read(again)).toString(), "again");
    await next.close();
    await Promise.all([closed(server), closed(echo)]);
  });
});

test("fails to start if the proxy's worker thread cannot be initialized", async () => {
  const before = openFdCount();
  const internal = (error: unknown) => isWeftError(error, "INTERNAL");
  const worker = new URL("./no-such-worker.js", import.meta.url);
  await assert.rejects(startProxyThread("/proc/self/ns/net", [], worker).call("stats"), internal);
  await assert.rejects(new RestartingProxies("/proc/self/ns/none").serve([]), internal);
  await assert.rejects(new RestartingProxies("/proc/self/ns/uts").serve([]), internal);
  assert.equal(openFdCount(), before);
});

test("an idle proxy service does not prevent or delay process exit", async () => {
  await withProxiedHost(async (fixture) => {
    const url = (path: string) => JSON.stringify(new URL(path, import.meta.url).href);
    const netns = JSON.stringify(fixture.host.path);
    const start = `
      const { HostPorts, LinuxPortSockets, RestartingProxies } = await import(${url("../../../src/network/ports/index.ts")});
      const sockets = new LinuxPortSockets(${netns});
      const ports = new HostPorts({ sockets, settings: () => { throw new Error("not expected"); } });
      const spec = { protocol: "tcp", port: 80, hostPorts: { first: 8080, last: 8080 } };
      const [binding] = ports.allocate("owner", [{ spec, hostAddresses: ["::"] }]);
      const service = new RestartingProxies(${netns});
      const target = ${JSON.stringify(parseAddress(sandboxAddress))};
      await service.serve([{ id: "a", protocol: "tcp", fd: ports.socketOf("owner", binding).fd, target, targetPort: 80 }]);
      await service.stats();`;
    const run = promisify(execFile);
    for (const end of ['console.log("end of program");', 'console.log("end of program"); process.exit(0);']) {
      const program = start + end;
      const { stdout } = await run(process.execPath, ["--input-type=module", "-e", program], {
        timeout: 30_000,
      });
      assert.equal(stdout, "end of program\n");
    }
  });
});
