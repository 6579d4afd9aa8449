import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError, WorkerThread } from "../../../src/core/index.ts";
import { type DnsThread, RestartingResolver } from "../../../src/network/dns/restarting-resolver.ts";
import { boundPair, openFdCount } from "./bound-sockets.ts";
import { UdpClient } from "./clients.ts";
import { servers } from "./forward/manual-sockets.ts";
import { ManualTimers } from "./manual-timers.ts";
import { addresses, dataOf, decodeResponse, idOf, queryFor } from "./samples.ts";

const [sandbox, other, endpoint, gone] = [idOf(101), idOf(102), idOf(11), idOf(12)];
const net = { id: idOf(1), name: "net" };
const fragile = new URL("./fragile-worker.ts", import.meta.url);

/** A resolver with a fake clock and workers that the test can crash. */
class Rig {
  readonly timers = new ManualTimers();
  readonly threads: DnsThread[] = [];
  readonly events: string[] = [];
  readonly resolver: RestartingResolver;
  /** Each sandbox's current UDP port. */
  readonly ports = new Map<string, number>();
  /** If set, starting a DNS worker fails with this error. */
  startError: Error | undefined;

  constructor(worker = fragile) {
    this.resolver = new RestartingResolver({
      startThread: (init) => {
        if (this.startError !== undefined) throw this.startError;
        const thread: DnsThread = new WorkerThread(worker, init);
        this.threads.push(thread);
        return thread;
      },
      startTimer: this.timers.start,
      now: this.timers.now,
    });
    this.resolver.events.subscribe(({ error }) => this.events.push(error.message));
  }

  /** Returns a function that opens new sockets for sandbox `sandboxId`. */
  open(sandboxId: string) {
    return () => {
      const pair = boundPair();
      this.ports.set(sandboxId, pair.udpPort);
      return pair.fds;
    };
  }

  async crash(): Promise<void> {
    const thread = this.threads.at(-1);
    assert.ok(thread);
    await thread.call("flush");
    const crashed = this.crashed();
    thread.notify("flushCache");
    await crashed;
  }

  /** Resolves on the next crash. */
  crashed(): Promise<void> {
    const keepAlive = setInterval(() => {}, 1000); // the thread alone does not keep the process alive
    return new Promise((resolve) => {
      const unsubscribe = this.resolver.events.subscribe(() => {
        clearInterval(keepAlive);
        unsubscribe();
        resolve();
      });
    });
  }

  async ask(sandboxId: string, name: string) {
    const client = new UdpClient(this.ports.get(sandboxId) ?? 0);
    const reply = decodeResponse(await client.ask(queryFor(name)));
    await client.close();
    return reply;
  }
}

/** Runs `use` with a resolver and checks for file descriptor leaks. */
async function withResolver(use: (rig: Rig) => Promise<void>, worker?: URL): Promise<void> {
  const before = openFdCount();
  const rig = new Rig(worker);
  try {
    await use(rig);
  } finally {
    await rig.resolver.close();
  }
  assert.equal(openFdCount(), before);
}

const webAt = (...texts: readonly string[]) => ({ names: ["web"], addresses: addresses(...texts) });

test("restores every container's DNS records and settings after a worker thread crash", () =>
  withResolver(async (rig) => {
    const { resolver, timers } = rig;
    resolver.publish(net.id, endpoint, webAt("10.0.0.9"));
    resolver.publish(net.id, endpoint, webAt("10.0.0.1"));
    resolver.publish(net.id, gone, { names: ["gone"], addresses: addresses("10.0.0.2") });
    resolver.withdraw(net.id, gone);
    resolver.view(sandbox, { networks: [net], links: [{ alias: "db", network: net.id, name: "web" }] });
    resolver.forward(sandbox, { servers: servers("10.0.0.53") });
    for (const id of [sandbox, other, gone]) await resolver.serve(id, rig.open(id));
    resolver.view(gone, { networks: [net] });
    await resolver.stop(gone);
    const before = openFdCount();
    await rig.crash();
    timers.advance(0);
    assert.equal((await resolver.stats()).sandboxes, 2);
    for (const name of ["web", "web.net", "db"]) {
      assert.deepEqual(dataOf(await rig.ask(sandbox, name)), ["10.0.0.1"], name);
    }
    assert.equal(
      (await rig.ask(sandbox, "unknown")).rcode,
      "SERVFAIL",
      "forwarded to an unreachable upstream",
    );
    assert.equal((await rig.ask(other, "web")).rcode, "NXDOMAIN");
    assert.equal(openFdCount(), before);
    assert.match(rig.events.join(), /^worker thread weft-dns exited unexpectedly: worker test crash$/);
    await resolver.stop(sandbox);
    await resolver.serve(sandbox, rig.open(sandbox));
  }));

test("replays updates and calls made while the worker was down", () =>
  withResolver(async (rig) => {
    const { resolver, timers } = rig;
    await resolver.flush();
    rig.threads[0]?.notify("flushCache"); // crashes the worker, and all later messages are lost
    resolver.view(sandbox, { networks: [net] });
    resolver.publish(net.id, endpoint, webAt("10.0.0.1"));
    const lost = Promise.all([resolver.flush(), resolver.serve(sandbox, rig.open(sandbox))]);
    await rig.crashed();
    resolver.publish(net.id, endpoint, webAt("10.0.0.2"));
    const late = Promise.all([resolver.flush(), resolver.serve(other, rig.open(other))]);
    assert.equal(rig.threads.length, 1);
    timers.advance(0);
    await Promise.all([lost, late]);
    assert.equal(rig.threads.length, 2);
    assert.deepEqual(dataOf(await rig.ask(sandbox, "web")), ["10.0.0.2"]);
    assert.equal((await rig.ask(other, "web")).rcode, "NXDOMAIN");
  }));

test("backs off exponentially when the worker thread keeps crashing", () =>
  withResolver(async (rig) => {
    const { timers, threads } = rig;
    const waits: number[] = [];
    for (let i = 0; i < 9; i++) {
      if (i === 8) timers.advance(60_000);
      await rig.crash();
      const [started, since] = [threads.length, timers.now()];
      timers.advance(0);
      while (threads.length === started) timers.advance(100);
      waits.push(timers.now() - since);
    }
    assert.deepEqual(waits, [0, 200, 400, 800, 1600, 3200, 6400, 10_000, 0]);
    assert.equal(timers.running, 0);
  }));

test("rejects a call that crashes the worker twice", () =>
  withResolver(
    async (rig) => {
      const call = assert.rejects(
        rig.resolver.serve(sandbox, rig.open(sandbox)),
        (error) => isWeftError(error, "INTERNAL") && /test crash/.test(error.message),
      );
      await rig.crashed();
      rig.timers.advance(0);
      await call;
      assert.deepEqual([rig.threads.length, rig.events.length], [2, 2]);
    },
    new URL("./crashing-worker.ts", import.meta.url),
  ));

test("closes the sockets that a crashed worker had already taken over", () =>
  withResolver(
    async (rig) => {
      rig.resolver.publish(net.id, endpoint, webAt("10.0.0.1"));
      const call = assert.rejects(rig.resolver.serve(sandbox, rig.open(sandbox)), /test crash/);
      await rig.crashed();
      rig.timers.advance(0);
      await call;
    },
    new URL("./crashing-worker.ts", import.meta.url),
  ));

test("rejects calls and keeps retrying if the worker fails to restart", () =>
  withResolver(async (rig) => {
    const { resolver, timers } = rig;
    timers.advance(60_000);
    await rig.crash();
    rig.startError = new Error("no thread");
    const rejected = assert.rejects(resolver.flush(), /no thread/);
    timers.advance(0);
    await rejected;
    timers.advance(199);
    assert.deepEqual(rig.events.slice(1), ["no thread"]);
    timers.advance(1);
    assert.deepEqual(rig.events.slice(1), ["no thread", "no thread"]);
    rig.startError = undefined;
    const flushed = resolver.flush();
    timers.advance(400);
    await flushed;
    assert.equal(rig.threads.length, 2);
  }));

test("rejects calls and keeps retrying if the worker script is missing", () =>
  withResolver(
    async (rig) => {
      const flushed = assert.rejects(rig.resolver.flush(), (error) => isWeftError(error, "INTERNAL"));
      await rig.crashed();
      rig.timers.advance(0);
      await flushed;
      assert.equal(rig.threads.length, 2);
    },
    new URL("./no-such-worker.js", import.meta.url),
  ));

test("retries if a container's DNS sockets cannot be reopened after a crash", () =>
  withResolver(async (rig) => {
    const { resolver, timers } = rig;
    let opens = true;
    await resolver.serve(other, () => {
      if (!opens) throw new Error("no descriptor left");
      return rig.open(other)();
    });
    await resolver.serve(sandbox, rig.open(sandbox));
    opens = false;
    for (let crashes = 1; crashes <= 2; crashes++) {
      await rig.crash();
      timers.advance(200);
      assert.equal((await resolver.stats()).sandboxes, 1);
    }
    assert.equal((await rig.ask(sandbox, "web")).rcode, "NXDOMAIN");
    const reported = rig.events.filter((message) => message === "no descriptor left");
    assert.deepEqual([reported.length, timers.running], [2, 1]);
    timers.advance(10_000);
    assert.equal((await resolver.stats()).sandboxes, 1);
    assert.deepEqual([rig.events.length, timers.running], [4, 1], "one event per crash");
    opens = true;
    timers.advance(10_000);
    assert.equal((await resolver.stats()).sandboxes, 2);
    assert.equal((await rig.ask(other, "web")).rcode, "NXDOMAIN");
    assert.equal(timers.running, 0);
    opens = false;
    await rig.crash();
    timers.advance(400);
    await resolver.stop(other);
    assert.equal(timers.running, 0);
  }));

test("close() cancels the pending restart of a crashed worker thread", async () => {
  const before = openFdCount();
  const rig = new Rig();
  await rig.resolver.serve(sandbox, rig.open(sandbox));
  await rig.crash();
  const closed = (error: unknown) => isWeftError(error, "CONTROLLER_CLOSED");
  const waiting = assert.rejects(rig.resolver.flush(), closed);
  await rig.resolver.close();
  await waiting;
  rig.timers.advance(10_000);
  assert.deepEqual([rig.threads.length, rig.timers.running], [1, 0]);
  await assert.rejects(rig.resolver.stats(), closed);
  assert.throws(() => rig.resolver.withdraw(net.id, endpoint), closed);
  await rig.resolver.close();
  assert.equal(openFdCount(), before);
});

test("holds negative answers on a network that is still loading, even after a crash", async () => {
  const rig = new Rig();
  const { resolver } = rig;
  try {
    resolver.setLoading([net.id]);
    resolver.view(sandbox, { networks: [net] });
    resolver.view(other, { networks: [{ id: idOf(2), name: "local" }] });
    for (const id of [sandbox, other]) await resolver.serve(id, rig.open(id));
    await rig.crash();
    rig.timers.advance(0);
    await resolver.stats();
    const held = rig.ask(sandbox, "db");
    assert.equal((await rig.ask(other, "db")).rcode, "NXDOMAIN");
    while ((await resolver.stats()).counters.udpMessages < 2) await resolver.flush();

    resolver.publish(net.id, endpoint, { names: ["db"], addresses: addresses("10.0.0.9") });
    resolver.setLoading([]);
    assert.deepEqual(dataOf(await held), ["10.0.0.9"]);
    assert.equal((await rig.ask(sandbox, "nobody")).rcode, "NXDOMAIN");
  } finally {
    await resolver.close();
  }
});
