/**
 * Measures DNS queries per second in two setups:
 * - Calling the resolver directly, compared with dns-packet decoding and encoding the same messages.
 * - Querying the DNS worker thread over loopback UDP, compared with a node:dgram echo server.
 */
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { isMainThread, parentPort, Worker } from "node:worker_threads";
import { decode, encode } from "dns-packet";
import { type Id, newId, parseAddress } from "../src/core/index.ts";
import { newCounters } from "../src/network/dns/counters.ts";
import { RestartingResolver } from "../src/network/dns/index.ts";
import { NameTable } from "../src/network/dns/name-table.ts";
import { createView } from "../src/network/dns/name-view.ts";
import { createResponder } from "../src/network/dns/responder.ts";
import { boundPair } from "../test/network/dns/bound-sockets.ts";

const seconds = 3;
const inFlight = 200;
const network = { id: id(1), name: "bench" };

function id(n: number): Id {
  return newId({ bytes: () => Buffer.from(n.toString(16).padStart(64, "0"), "hex") });
}

function query(name: string, type: "A" | "AAAA" | "PTR" | "MX" = "A"): Buffer {
  return encode({ type: "query", id: 1, flags: 0x0100, questions: [{ name, type }] });
}

/** Publishes 1,000 single-address endpoints, ten of which share an alias. */
function fill(target: Pick<NameTable, "publish">): void {
  for (let i = 0; i < 1000; i++) {
    const names = i < 10 ? [`c${i}`, "ten"] : [`c${i}`];
    const addresses = [parseAddress(`10.0.${i >> 8}.${i & 255}`)];
    target.publish(network.id, id(1000 + i), { names, addresses });
  }
}

function report(what: string, perSecond: number): void {
  console.log(`${what.padEnd(58)} ${Math.round(perSecond).toLocaleString("en").padStart(10)} /s`);
}

/** Returns how many times per second `work` runs, after a warm-up. */
function rate(work: () => void): number {
  for (let i = 0; i < 50_000; i++) work();
  const start = performance.now();
  let runs = 0;
  while (performance.now() - start < seconds * 1000) {
    for (let i = 0; i < 1000; i++) work();
    runs += 1000;
  }
  return (runs * 1000) / (performance.now() - start);
}

function benchResolver(): void {
  const table = new NameTable();
  fill(table);
  const view = createView(table, { networks: [network] });
  const random = (bound: number) => Math.floor(Math.random() * bound);
  const respond = createResponder({ view: () => view, random, counters: newCounters() });
  const cases: readonly (readonly [what: string, message: Buffer])[] = [
    ["resolver: A, one address", query("c500")],
    ["resolver: A, name.network", query("c500.bench")],
    ["resolver: A, ten addresses, shuffled", query("ten")],
    ["resolver: AAAA of an IPv4 name (no data)", query("c500", "AAAA")],
    ["resolver: unknown name (NXDOMAIN)", query("nobody")],
    ["resolver: PTR", query("5.1.0.10.in-addr.arpa", "PTR")],
  ];
  for (const [what, message] of cases)
    report(
      what,
      rate(() => void respond(message, "udp")),
    );
  const message = query("c500");
  report(
    "baseline: dns-packet query decode + response encode",
    rate(() => void throughDnsPacket(message)),
  );
}

function throughDnsPacket(message: Buffer): Buffer {
  const { id: queryId, questions } = decode(message);
  const name = questions?.[0]?.name ?? "";
  const answers = [{ type: "A" as const, name, ttl: 5, data: "10.0.1.244" }];
  return encode({ type: "response", id: queryId, flags: 0x0580, questions, answers });
}

/** Keeps `inFlight` queries outstanding against `port`. Returns responses per second. */
async function udpRate(port: number, message: Buffer): Promise<number> {
  const client = createSocket({ type: "udp4", lookup: (host, _options, done) => done(null, host, 4) });
  client.connect(port, "127.0.0.1");
  await once(client, "connect");
  let received = 0;
  client.on("message", () => {
    received++;
    client.send(message);
  });
  for (let i = 0; i < inFlight; i++) client.send(message);
  await sleep(500);
  const before = received;
  const start = performance.now();
  await sleep(seconds * 1000);
  const perSecond = ((received - before) * 1000) / (performance.now() - start);
  await closeSocket(client);
  return perSecond;
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

async function closeSocket(socket: Socket): Promise<void> {
  const closed = once(socket, "close");
  socket.close();
  await closed;
}

async function benchService(): Promise<void> {
  const service = new RestartingResolver();
  const sockets = boundPair();
  fill(service);
  service.view(network.id, { networks: [network] });
  await service.serve(network.id, () => sockets.fds);
  await service.flush();
  report("UDP loopback: A, one address", await udpRate(sockets.udpPort, query("c500")));
  report("UDP loopback: A, ten addresses", await udpRate(sockets.udpPort, query("ten")));
  report("UDP loopback: unknown name", await udpRate(sockets.udpPort, query("nobody")));
  await service.close();
}

/** Benchmarks a UDP echo server to find the highest rate that node:dgram can reach. */
async function benchEcho(): Promise<void> {
  const worker = new Worker(fileURLToPath(import.meta.url));
  const [port]: number[] = await once(worker, "message");
  report("baseline: node:dgram echo in a worker", await udpRate(port ?? 0, query("c500")));
  await worker.terminate();
}

function echo(): void {
  const socket = createSocket("udp4");
  socket.on("message", (message, from) => socket.send(message, from.port, from.address));
  socket.bind(0, "127.0.0.1", () => parentPort?.postMessage(socket.address().port));
}

if (isMainThread) {
  benchResolver();
  await benchEcho();
  await benchService();
} else {
  echo();
}
