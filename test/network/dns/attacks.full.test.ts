import assert from "node:assert/strict";
import { once } from "node:events";
import { suite, test } from "node:test";
import { fileURLToPath } from "node:url";
import { Worker } from "node:worker_threads";
import { rcode } from "../../../src/network/dns/protocol.ts";
import { until } from "../../e2e/until.ts";
import type { TestNetns } from "../../support/netns-fixture.ts";
import { openFdCount } from "./bound-sockets.ts";
import { framed } from "./clients.ts";
import { TcpFlooder, UdpFlooder } from "./flooder.ts";
import type { FloodOptions } from "./flooding-worker.ts";
import { messageOf, question } from "./message-bytes.ts";
import { goodAddress, type ResolverRig, withResolvers } from "./resolver-rig.ts";
import { decodeResponse, opt, queryFor, seeded } from "./samples.ts";
import { openTcpIn, resolver, SandboxClient } from "./sandbox-client.ts";
import { askFrom, spoofer } from "./spoofed-sources.ts";
import { measureMemory } from "./worker-memory.ts";

/** Makes the upstream ignore every query outside `good.test`. */
const silence = () => undefined;

/** Floods the resolver of `netns` with `messages` from another thread while `work` runs. */
async function whileFlooded(
  netns: TestNetns,
  messages: readonly Uint8Array[],
  work: () => Promise<void>,
): Promise<void> {
  const stop = new Int32Array(new SharedArrayBuffer(4));
  const workerData: FloodOptions = { netnsPath: netns.path, messages, stop };
  const flooder = new Worker(new URL("./flooding-worker.ts", import.meta.url), { workerData, execArgv: [] });
  const ended = once(flooder, "exit");
  try {
    await work();
  } finally {
    Atomics.store(stop, 0, 1);
    await ended;
  }
}

suite("resolver under attack from a sandbox", () => {
  test("one container's UDP flood does not block DNS for another container", () =>
    withResolvers(silence, async (rig) => {
      const random = seeded(1);
      const garbage = () => Buffer.from(Array.from({ length: 40 + random(200) }, () => random(256)));
      const floods: readonly (readonly [why: string, messages: readonly Uint8Array[]])[] = [
        ["queries", [queryFor("web"), queryFor("many"), queryFor("1.0.0.10.in-addr.arpa", "PTR")]],
        ["garbage", Array.from({ length: 200 }, garbage)],
        ["queries with 64 KB responses", [queryFor("huge", "A", opt(65_535))]],
        ["forwarded queries", Array.from({ length: 5000 }, (_, i) => queryFor(`n${i}.bad.test`))],
      ];
      for (const [why, messages] of floods) await queryUnderFlood(rig, why, messages);
    }));

  test("caps one sandbox's unanswered upstream queries without affecting another sandbox", () =>
    withResolvers(silence, async ({ service, calm, red }) => {
      const before = openFdCount();
      const flooder = new UdpFlooder(red);
      try {
        for (let i = 0; i < 40; i++) {
          for (let j = 0; j < 100; j++) flooder.send(queryFor(`n${i}-${j}.bad.test`));
          await calm.checkDns(`n${i}.good.test`, goodAddress);
          const { lookups } = await service.stats();
          assert.ok(lookups <= 1024, `${lookups} lookups`);
          assert.ok(openFdCount() - before <= 1024 + 8, `${openFdCount() - before} descriptors`);
        }
        const { counters } = await service.stats();
        const rejected = counters.replies[rcode.SERVFAIL] ?? 0;
        assert.ok(rejected > 1000, `${rejected} were rejected`);
        await until("all lookups finish", async () => (await service.stats()).lookups === 0);
      } finally {
        flooder.close();
      }
      await until("every socket is closed", () => openFdCount() === before);
    }));

  test("keeps answering queries while a sandbox opens 10,000 slow TCP connections", () =>
    withResolvers(silence, async ({ service, calm, red }) => {
      await calm.checkDns("a.good.test", goodAddress);
      const fds = openFdCount();
      const memory = await measureMemory();
      const program = fileURLToPath(new URL("./crowd-program.ts", import.meta.url));
      const crowd = red.start(process.execPath, [program, "10000"], { stdio: ["ignore", "pipe", "inherit"] });
      let opened = false;
      crowd.stdout?.once("data", () => {
        opened = true;
      });
      const neighbor = new SandboxClient(red);
      let [maxFds, before] = [0, calm.answered];
      while (!opened) {
        await calm.checkDns("a.good.test", goodAddress);
        await neighbor.ask("web"); // a TCP connection might be evicted
        maxFds = Math.max(maxFds, openFdCount());
        assert.equal(crowd.exitCode, null);
      }
      assert.ok(calm.answered > before);
      assert.equal((await neighbor.askTcp("web")).rcode, "NOERROR"); // the slow connections are still open
      // Allow for 64 connections, the two clients and the pipe to the child process.
      assert.ok(maxFds - fds <= 64 + 8, `${maxFds - fds} extra descriptors`);
      const grown = (await measureMemory()).external - memory.external;
      assert.ok(grown < 16 << 20, `memory grew by ${grown} bytes`);
      const { counters } = await service.stats();
      assert.ok(counters.connectionsCut >= 10_000 - 64, `${counters.connectionsCut} cut`);
      neighbor.close();
      crowd.kill("SIGKILL");
      await once(crowd, "exit");
      await until("all connections are closed", () => openFdCount() === fds);
    }));

  test("bad lengths, partial messages and resets do not leak connections (CVE-2026-35406)", () =>
    withResolvers(silence, async ({ calm, red, service }) => {
      await calm.checkDns("a.good.test", goodAddress);
      const fds = openFdCount();
      const query = queryFor("web");
      const table: readonly (readonly [why: string, bytes: Buffer, answers: number, cut: boolean])[] = [
        ["32,768 lengths of 0", Buffer.concat([Buffer.alloc(65_536), framed(query)]), 1, false],
        [
          "lengths of 1",
          Buffer.concat([...Array.from({ length: 5000 }, () => Buffer.of(0, 1, 7)), framed(query)]),
          1,
          false,
        ],
        ["a length of 65,535 and no more", Buffer.of(255, 255), 0, true],
        ["a length of 4097", Buffer.of(16, 1), 0, true],
        ["only a length prefix", Buffer.of(0, 40), 0, false],
        ["half a length", Buffer.of(0), 0, false],
        ["a body shorter than its length", Buffer.concat([Buffer.of(0, 200), query]), 0, false],
        ["a query after a partial one", Buffer.concat([Buffer.of(0, 200), query, framed(query)]), 0, false],
        ["nothing", Buffer.alloc(0), 0, false],
      ];
      for (const ends of ["FIN", "RST"] as const) {
        for (const [why, bytes, answers, cut] of table) {
          const before = (await service.stats()).counters.connectionsCut;
          const client = await openTcpIn(red);
          if (ends === "FIN") client.socket.end(bytes);
          else await new Promise<void>((resolve) => client.socket.write(bytes, () => resolve()));
          if (answers > 0) assert.equal(decodeResponse((await client.take(1))[0]).rcode, "NOERROR", why);
          if (ends === "RST" && !cut) client.socket.resetAndDestroy();
          await client.closed;
          await calm.checkDns("a.good.test", goodAddress);
          await until(`${why}: the descriptor is closed`, () => openFdCount() === fds);
          const after = (await service.stats()).counters.connectionsCut;
          assert.equal(after - before, cut ? 1 : 0, `${why}, ${ends}`);
        }
      }
    }));

  test("bounds memory use when clients request large responses and never read them", () =>
    withResolvers(silence, async ({ service, calm, red }) => {
      await calm.checkDns("a.good.test", goodAddress);
      const fds = openFdCount();
      const { external } = await measureMemory();
      const queries = Buffer.concat(Array.from({ length: 500 }, () => framed(queryFor("huge"))));
      const readers = await Promise.all(
        Array.from({ length: 64 }, async () => {
          const client = await openTcpIn(red);
          client.socket.pause();
          client.socket.write(queries);
          return client;
        }),
      );
      let before = -1;
      await until("the resolver stops reading queries", async () => {
        const { counters } = await service.stats();
        await calm.checkDns("a.good.test", goodAddress);
        const hasStopped = counters.tcpMessages === before + 1; // the benign client's query
        before = counters.tcpMessages;
        return hasStopped;
      });
      assert.ok(before < 64 * 40, `${before} of 32,000 queries were answered`);
      const grown = (await measureMemory()).external - external;
      assert.ok(grown < 64 * 256 * 1024, `memory grew by ${grown} bytes`);
      const neighbor = new SandboxClient(red);
      assert.equal((await neighbor.askTcp("web")).rcode, "NOERROR"); // evicts one of the connections
      neighbor.close();
      await Promise.all(readers.map((client) => client.close()));
      await until("all connections are closed", () => openFdCount() === fds);
    }));

  test("answers queries from TCP clients that have closed their sending side", () =>
    withResolvers(silence, async ({ calm, red }) => {
      const fds = openFdCount();
      const bytes = Buffer.concat([framed(queryFor("web")), framed(queryFor("half.good.test"))]);
      let answers = 0;
      const flooders = Array.from({ length: 60 }, () => new TcpFlooder(red, bytes, () => void answers++));
      await calm.checkDns("a.good.test", goodAddress);
      await until("all connections are closed", () => {
        for (const flooder of flooders) flooder.pump();
        return flooders.every(({ isClosed }) => isClosed);
      });
      assert.equal(answers, 120);
      await until("every descriptor is closed", () => openFdCount() === fds);
    }));

  test("keeps answering after receiving queries with spoofed source addresses", () =>
    withResolvers(silence, async ({ service, calm, red }) => {
      for (const address of ["127.0.0.2", "127.200.3.4", "127.0.0.11"]) {
        assert.equal(decodeResponse(await askFrom(red, address)).rcode, "NOERROR", address);
      }
      const { counters: before } = await service.stats();
      const forge = spoofer(red);
      try {
        const own = resolver.port;
        // Spoof the resolver's own address. It drops the reply it sends itself, so there is no loop.
        for (let i = 0; i < 100; i++) forge("127.0.0.11", own, queryFor("web"));
        // Spoof addresses that are unroutable or must never receive a reply.
        for (const source of ["203.0.113.9", "255.255.255.255", "224.0.0.1", "0.0.0.0"]) {
          for (let i = 0; i < 20; i++) forge(source, 53, queryFor("web"));
        }
        for (let i = 0; i < 20; i++) forge("127.0.0.1", 0, queryFor("web"));
      } finally {
        forge.close();
      }
      await calm.checkDns("a.good.test", goodAddress);
      assert.equal(decodeResponse(await askFrom(red, "127.0.0.2")).rcode, "NOERROR");
      await until("the spoofed packets are processed", async () => {
        const { counters } = await service.stats();
        return counters.udpMessages - before.udpMessages >= 200 + 3;
      });
      await calm.checkDns("a.good.test", goodAddress);
      const { counters: after } = await service.stats();
      // Each self-addressed query produces only two messages: the query and its reply.
      assert.ok(after.udpMessages - before.udpMessages <= 200 + 100 + 5, `${after.udpMessages} messages`);
      assert.ok(after.dropped - before.dropped >= 100);
    }));

  test("rejects messages that claim to have 65,535 questions", () =>
    withResolvers(silence, async ({ calm, red }) => {
      const roots = Buffer.concat(Array.from({ length: 800 }, () => question(Buffer.of(0))));
      const message = messageOf({ counts: [65_535, 65_535, 65_535, 65_535], body: roots });
      const queries = Buffer.concat(Array.from({ length: 2000 }, () => framed(message)));
      let rejected = 0;
      const flooder = new TcpFlooder(red, queries, (answer) => {
        rejected += (answer[3] ?? 0) & 0xf;
      });
      await until("all messages are rejected", async () => {
        flooder.pump();
        await calm.checkDns("a.good.test", goodAddress);
        return flooder.isClosed;
      });
      assert.equal(rejected, 2000); // FORMERR is 1
    }));
});

/** Checks that a well-behaved sandbox still gets answers while another one floods the resolver. */
async function queryUnderFlood(
  rig: ResolverRig,
  why: string,
  messages: readonly Uint8Array[],
): Promise<void> {
  const { service, calm, red } = rig;
  const received = async () => (await service.stats()).counters.udpMessages;
  const before = await received();
  await whileFlooded(red, messages, async () => {
    await until(`the flood of ${why} starts`, async () => (await received()) > before + 500);
    const onset = await received();
    let rounds = 0;
    await until(`500 messages from the flood of ${why} arrive`, async () => {
      for (let i = 0; i < 30; i++) await calm.checkDns(`n${rounds++ % 30}.good.test`, goodAddress);
      return (await received()) - onset - 2 * rounds > 500; // two of the three queries per round use UDP
    });
  });
}
