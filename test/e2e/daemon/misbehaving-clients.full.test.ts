import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { suite, test } from "node:test";
import { WeftClient } from "../../../src/api/client/index.ts";
import { connectTo, readToEnd, sendUntilRejected } from "../../api/http-fixture.ts";
import { until } from "../until.ts";
import { assertHostMatches, inventoryOf } from "./host-inventory.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const megabyte = 1024 * 1024;
const head = (lines: string) =>
  `POST /v1/networks HTTP/1.1\r\nContent-Type: application/json\r\n${lines}\r\n`;
const create = (name: string) => {
  const body = JSON.stringify({ Name: name });
  return `${head(`Content-Length: ${body.length}\r\n`)}${body}`;
};

/** Runs `work`, then asserts that the daemon leaked no connections or host resources. */
async function withLeakCheck(daemon: TestDaemon, work: () => Promise<void>): Promise<void> {
  await daemon.ok("run", "--rm", "--rootfs", "/", "busybox", "true"); // warm up lazily loaded code
  const before = descriptors(daemon);
  await work();
  await until(
    "the connections are closed",
    // Tolerate a few extra descriptors, which the daemon may open once and keep.
    () => connections(daemon) === 0 && descriptors(daemon) < before + 5,
    () => `${connections(daemon)} connections; ${descriptors(daemon)} descriptors, ${before} before`,
  );
  await assertHostMatches(daemon, await inventoryOf(daemon));
  assert.deepEqual(await daemon.client.drift(), []);
}

function descriptors({ pid }: TestDaemon): number {
  return readdirSync(`/proc/${pid}/fd`).length;
}

/** Counts API connections, which /proc/net/unix lists with the socket's path and state 3 (connected). */
function connections({ pid, socketPath }: TestDaemon): number {
  const sockets = readFileSync(`/proc/${pid}/net/unix`, "utf8").split("\n");
  return sockets.filter((line) => line.endsWith(` ${socketPath}`) && line.split(" ")[5] === "03").length;
}

/** Returns the daemon's peak resident memory in bytes. */
function peakMemory({ pid }: TestDaemon): number {
  const [, kilobytes] = /^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8")) ?? [];
  return Number(kilobytes) * 1024;
}

suite("misbehaving API clients", () => {
  test("200 incomplete requests neither block other clients nor change any state", () =>
    withDaemon((daemon) =>
      withLeakCheck(daemon, async () => {
        const networks = await daemon.ok("network", "ls", "-q");
        const begun = ["POST /v1/netw", head("Content-Length: 14\r\n"), `${create("half").slice(0, -1)}`, ""];
        const sockets = await Promise.all(
          Array.from({ length: 200 }, async (_, i) => {
            const socket = await connectTo(daemon.socketPath);
            socket.on("error", () => {}); // it may be reset
            socket.write(begun[i % begun.length] ?? "");
            return socket;
          }),
        );
        assert.equal(await daemon.ok("network", "ls", "-q"), networks);
        assert.equal((await daemon.weft("network", "create", "whole")).status, 0);
        // Timeouts are covered by the server's unit tests.
        for (const socket of sockets) socket.destroy();
        assert.deepEqual((await daemon.client.networks()).map(({ Name }) => Name).sort(), [
          "bridge",
          "host",
          "none",
          "whole",
        ]);
      }),
    ));

  test("rejects 100 MB request bodies without reading them in full", () =>
    withDaemon((daemon) =>
      withLeakCheck(daemon, async () => {
        const before = peakMemory(daemon);
        const send = async () => {
          const socket = await connectTo(daemon.socketPath);
          socket.write(head("Transfer-Encoding: chunked\r\n"));
          const response = readToEnd(socket);
          const chunk = Buffer.concat([
            Buffer.from("10000\r\n"),
            Buffer.alloc(65_536, 0x20),
            Buffer.from("\r\n"),
          ]);
          const taken = await sendUntilRejected(socket, { chunk, bytes: 100 * megabyte, response });
          assert.ok(taken < 4 * megabyte, `the kernel accepted ${taken} bytes`);
          assert.match(await response, /^HTTP\/1.1 413 .*"code":"BODY_TOO_LARGE"/s);
          socket.destroy();
        };
        await Promise.all(Array.from({ length: 20 }, send));
        const grown = peakMemory(daemon) - before;
        // Allow for 20 maximum-size bodies plus Node's per-connection overhead.
        assert.ok(grown < 150 * megabyte, `memory grew by ${Math.round(grown / megabyte)} MB`);
      }),
    ));

  test("serves 500 concurrent connections and still accepts new clients", () =>
    withDaemon((daemon) =>
      withLeakCheck(daemon, async () => {
        const clients = Array.from({ length: 500 }, () => new WeftClient({ socketPath: daemon.socketPath }));
        for (const _ of ["first", "again"]) {
          const responses = await Promise.all(clients.map((client) => client.networks()));
          for (const response of responses) assert.equal(response.length, 3);
        }
        const names = await Promise.all(
          clients.slice(0, 20).map(async (client, i) => client.createNetwork({ Name: `n${i}` })),
        );
        assert.equal(names.length, 20);
        assert.equal((await daemon.ok("network", "ls", "-q")).split("\n").length, 23);
      }),
    ));

  test("a client that disconnects early never leaves a half-created network", () =>
    withDaemon((daemon) =>
      withLeakCheck(daemon, async () => {
        for (let i = 0; i < 20; i++) {
          const socket = await connectTo(daemon.socketPath);
          socket.write(create(`gone${i}`));
          if (i % 2 === 0) socket.destroySoon();
          else socket.destroy();
        }
        for (let i = 0; i < 20; i++) {
          const created = await daemon.client.network(`gone${i}`).catch(() => undefined);
          if (created === undefined) await daemon.client.createNetwork({ Name: `gone${i}` }).catch(() => {});
        }
        const all = (await daemon.client.networks()).map(({ Name }) => Name);
        assert.deepEqual(all.filter((name) => name.startsWith("gone")).length, 20);
        for (let i = 0; i < 20; i++) await daemon.client.removeNetwork(`gone${i}`);
      }),
    ));

  test("containers stay consistent when weft run or weft logs clients are killed", () =>
    withDaemon((daemon) =>
      withLeakCheck(daemon, async () => {
        const writer = ["busybox", "sh", "-c", "while :; do echo line; sleep 0.05; done"];
        await daemon.ok("run", "-d", "--name", "writer", "--rootfs", "/", ...writer);
        const readers = Array.from({ length: 5 }, () => daemon.open("logs", "-f", "writer"));
        for (const { child } of readers) if (child.stdout !== null) await once(child.stdout, "data");
        // Kill the clients at different stages of container startup.
        const starters = [0, 60, 90, 120, 150].map((ms, i) => ({
          ms,
          process: daemon.open("run", "-d", "--name", `box${i}`, "--rootfs", "/", "busybox", "sleep", "1000"),
        }));
        const begun = Date.now();
        for (const { ms, process } of starters) {
          await until("the delay has elapsed", () => Date.now() - begun >= ms);
          process.child.kill("SIGKILL");
        }
        for (const one of readers) one.child.kill("SIGKILL");
        for (const one of [...readers, ...starters.map(({ process }) => process)]) await one.end();
        assert.equal((await daemon.client.container("writer")).State.Running, true);
        // The daemon completes a request even if its client has disconnected.
        const settled = async () => (await daemon.client.containers({ all: true })).every(isSettled);
        await until("every container is created or running", settled);
        const { sandboxes } = await inventoryOf(daemon);
        for (const { Name } of sandboxes) await daemon.ok("container", "rm", "-f", Name);
      }),
    ));
});

function isSettled({ State }: { readonly State: string }): boolean {
  return State === "running" || State === "created";
}
