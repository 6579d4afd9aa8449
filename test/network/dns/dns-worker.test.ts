import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { closeSync } from "node:fs";
import { test } from "node:test";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";
import { isWeftError } from "../../../src/core/index.ts";
import { RestartingResolver } from "../../../src/network/dns/index.ts";
import type { QueryRequest } from "./asking-worker.ts";
import { boundPair, openFdCount, openSockets } from "./bound-sockets.ts";
import { framed, TcpClient, UdpClient } from "./clients.ts";
import { mutated } from "./mutation.ts";
import { addresses, dataOf, decodeResponse, idOf, queryFor, seeded } from "./samples.ts";
import { startResolver } from "./start-resolver.ts";

const [sandbox, other, endpoint] = [idOf(101), idOf(102), idOf(11)];
const net = { id: idOf(1), name: "net" };

/** Runs `use` with a DNS service and checks for file descriptor leaks. */
async function withService(use: (service: RestartingResolver) => Promise<void>): Promise<void> {
  const before = openFdCount();
  const service = new RestartingResolver();
  try {
    await service.flush();
    await use(service);
  } finally {
    await service.close();
  }
  assert.equal(openFdCount(), before);
}

test("a container name resolves only while it is registered", async () => {
  await withService(async (service) => {
    const sockets = boundPair();
    service.view(sandbox, { networks: [net] });
    await service.serve(sandbox, () => sockets.fds);
    const client = new UdpClient(sockets.udpPort);
    const ask = async (name: string) => decodeResponse(await client.ask(queryFor(name)));
    assert.equal((await ask("web")).rcode, "NXDOMAIN");
    service.publish(net.id, endpoint, { names: ["web"], addresses: addresses("10.0.0.1") });
    await service.flush();
    assert.deepEqual(dataOf(await ask("web.net")), ["10.0.0.1"]);
    const tcp = await TcpClient.open(sockets.tcpPort);
    tcp.socket.write(framed(queryFor("web")));
    assert.deepEqual(dataOf(decodeResponse((await tcp.take(1))[0])), ["10.0.0.1"]);
    service.view(sandbox, { networks: [] });
    await service.flush();
    assert.equal((await ask("web")).rcode, "NXDOMAIN");
    service.view(sandbox, { networks: [net] });
    service.withdraw(net.id, endpoint);
    await service.flush();
    assert.equal((await ask("web")).rcode, "NXDOMAIN");
    const { sandboxes, counters } = await service.stats();
    assert.equal(sandboxes, 1);
    assert.deepEqual([counters.udpMessages, counters.tcpMessages], [4, 1]);
    assert.deepEqual([counters.replies[0], counters.replies[3]], [2, 3]);
    await Promise.all([client.close(), tcp.close()]);
  });
});

test("a private name resolves only in views that list its stack", async () => {
  await withService(async (service) => {
    const sockets = boundPair();
    const names = { names: ["web"], addresses: addresses("10.0.0.1"), isService: true };
    service.publish(net.id, idOf(12), names);
    service.publish(net.id, endpoint, {
      ...names,
      addresses: addresses("10.0.0.2"),
      stack: "self",
      isPrivate: true,
    });
    await service.serve(sandbox, () => sockets.fds);
    const client = new UdpClient(sockets.udpPort);
    const answers = [];
    for (const stacks of [[], ["self"]]) {
      service.view(sandbox, { networks: [net], stacks });
      await service.flush();
      answers.push(dataOf(decodeResponse(await client.ask(queryFor("web")))));
    }
    await client.close();
    assert.deepEqual(answers, [["10.0.0.1"], ["10.0.0.2"]]);
  });
});

test("applies back-to-back DNS record updates in order", async () => {
  await withService(async (service) => {
    const sockets = boundPair();
    const publish = (address: string) =>
      service.publish(net.id, endpoint, { names: ["web"], addresses: addresses(address) });
    publish("10.0.0.1");
    const first = service.flush();
    service.view(sandbox, { networks: [net] });
    publish("10.0.0.2");
    const served = service.serve(sandbox, () => sockets.fds);
    service.withdraw(net.id, endpoint);
    publish("10.0.0.3");
    await Promise.all([first, served, service.flush()]);
    const client = new UdpClient(sockets.udpPort);
    assert.deepEqual(dataOf(decodeResponse(await client.ask(queryFor("web")))), ["10.0.0.3"]);
    await client.close();
  });
});

test("flush resolves even if the service is closed in the same tick", async () => {
  const service = new RestartingResolver();
  service.view(sandbox, { networks: [net] });
  const [flushed, closed] = [service.flush(), service.close()];
  await Promise.all([flushed, closed]);
  await assert.rejects(service.flush(), (error) => isWeftError(error, "CONTROLLER_CLOSED"));
});

test("the service answers while the calling thread is blocked", async () => {
  await withService(async (service) => {
    const sockets = boundPair();
    await service.serve(sandbox, () => sockets.fds);
    const worker = new Worker(new URL("./asking-worker.ts", import.meta.url), { execArgv: [] });
    await once(worker, "message");
    const answered = new Int32Array(new SharedArrayBuffer(4));
    const request: QueryRequest = { port: sockets.udpPort, query: queryFor("web"), answered };
    const ended = once(worker, "exit");
    worker.postMessage(request);
    assert.notEqual(Atomics.wait(answered, 0, 0, 20_000), "timed-out"); // blocks this thread
    assert.equal(answered[0], queryFor("web").length);
    await ended;
  });
});

test("stopping one container's DNS server does not affect another container", async () => {
  await withService(async (service) => {
    const [mine, theirs] = [boundPair(), boundPair()];
    service.publish(net.id, endpoint, { names: ["web"], addresses: addresses("10.0.0.1") });
    service.view(sandbox, { networks: [net] });
    await Promise.all([service.serve(sandbox, () => mine.fds), service.serve(other, () => theirs.fds)]);
    const [a, b] = [new UdpClient(mine.udpPort), new UdpClient(theirs.udpPort)];
    assert.equal(decodeResponse(await a.ask(queryFor("web"))).rcode, "NOERROR");
    assert.equal(decodeResponse(await b.ask(queryFor("web"))).rcode, "NXDOMAIN");
    const before = openSockets().length;
    await service.stop(sandbox);
    assert.equal(openSockets().length, before - 2);
    await service.stop(sandbox);
    assert.equal(decodeResponse(await b.ask(queryFor("web"))).rcode, "NXDOMAIN");
    await Promise.all([a.close(), b.close()]);
  });
});

test("refuses to start a second DNS server for the same container", async () => {
  await withService(async (service) => {
    const [first, second, third] = [boundPair(), boundPair(), boundPair()];
    const before = openSockets().length;
    await service.serve(sandbox, () => first.fds);
    await assert.rejects(
      service.serve(sandbox, () => second.fds),
      (e) => isWeftError(e, "SANDBOX_EXISTS"),
    );
    assert.equal(openSockets().length, before - 2);
    const stopped = service.stop(sandbox);
    await service.serve(sandbox, () => third.fds);
    await stopped;
    const client = new UdpClient(third.udpPort);
    assert.equal(decodeResponse(await client.ask(queryFor("web"))).rcode, "NXDOMAIN");
    await client.close();
  });
});

test("starting a DNS server can be retried after it fails on a closed socket", async () => {
  await withService(async (service) => {
    const sockets = boundPair();
    closeSync(sockets.fds.udpFd);
    await assert.rejects(
      service.serve(sandbox, () => sockets.fds),
      (e) => isWeftError(e, "KERNEL"),
    );
    await service.serve(sandbox, () => boundPair().fds);
  });
});

test("close stops all servers, and later calls fail", async () => {
  const before = openFdCount();
  const service = new RestartingResolver();
  await service.serve(sandbox, () => boundPair().fds);
  const flushed = service.flush();
  await Promise.all([service.close(), service.close(), flushed]);
  const closed = (error: unknown) => isWeftError(error, "CONTROLLER_CLOSED");
  await assert.rejects(
    service.serve(other, () => boundPair().fds),
    closed,
  );
  await assert.rejects(service.flush(), closed);
  assert.throws(() => service.withdraw(net.id, endpoint), closed);
  await service.close();
  assert.equal(openFdCount(), before);
});

test("startup fails if the DNS worker thread cannot start", async () => {
  const { service } = startResolver(new URL("./no-such-worker.js", import.meta.url));
  await assert.rejects(service.flush(), (error) => isWeftError(error, "INTERNAL"));
  await service.close();
});

test("the service keeps the process alive only while calls are pending", async () => {
  const url = (path: string) => JSON.stringify(new URL(path, import.meta.url).href);
  const program = `
    const { RestartingResolver } = await import(${url("../../../src/network/dns/index.ts")});
    const { boundPair } = await import(${url("./bound-sockets.ts")});
    const service = new RestartingResolver();
    await service.serve("a".repeat(64), () => boundPair().fds);
    await service.flush();
    console.log("end of program");`;
  const run = promisify(execFile);
  const { stdout } = await run(process.execPath, ["--input-type=module", "-e", program], { timeout: 30_000 });
  assert.equal(stdout, "end of program\n");
});

test("keeps answering after 20,000 malformed messages over UDP and TCP", async () => {
  await withService(async (service) => {
    const sockets = boundPair();
    service.view(sandbox, { networks: [net] });
    service.publish(net.id, endpoint, { names: ["web"], addresses: addresses("10.0.0.1") });
    await service.serve(sandbox, () => sockets.fds);
    const random = seeded(99);
    const udp = new UdpClient(sockets.udpPort);
    for (let i = 0; i < 200; i++) {
      await Promise.all(Array.from({ length: 90 }, () => udp.send(mutated(random))));
    }
    for (let i = 0; i < 100; i++) {
      const tcp = await TcpClient.open(sockets.tcpPort);
      tcp.socket.end(Buffer.concat(Array.from({ length: 20 }, () => framed(mutated(random)))));
      await tcp.closed;
    }
    const question = queryFor("web", "A", { id: 0xbeef });
    const reply = decodeResponse(await udp.askWithRetry(question));
    assert.deepEqual(dataOf(reply), ["10.0.0.1"]);
    const { counters } = await service.stats();
    assert.equal(counters.tcpMessages, 2000);
    assert.equal(counters.failures, 0);
    await udp.close();
  });
});

test("applies ndots to local names in a search domain", async () => {
  await withService(async (service) => {
    const sockets = boundPair();
    service.view(sandbox, { networks: [net] });
    service.publish(net.id, endpoint, { names: ["web"], addresses: addresses("10.0.0.1") });
    service.forward(sandbox, { servers: [], search: ["corp.test"], ndots: 1 });
    await service.serve(sandbox, () => sockets.fds);
    const client = new UdpClient(sockets.udpPort);
    const ask = async (name: string) => decodeResponse(await client.ask(queryFor(name))).rcode;
    const codes = [await ask("web.corp.test"), await ask("mail.corp.test")];
    await client.close();
    assert.deepEqual(codes, ["NXDOMAIN", "SERVFAIL"]);
  });
});
