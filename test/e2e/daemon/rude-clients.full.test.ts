import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { suite, test } from "node:test";
import { WeftClient } from "../../../src/api/client/index.ts";
import { allOf, connectTo, sendUntilRefused } from "../../api/http-fixture.ts";
import { until } from "../until.ts";
import { accountOf, assertHostHolds } from "./host-account.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const megabyte = 1024 * 1024;
const head = (lines: string) =>
  `POST /v1/networks HTTP/1.1\r\nContent-Type: application/json\r\n${lines}\r\n`;
const create = (name: string) => {
  const body = JSON.stringify({ Name: name });
  return `${head(`Content-Length: ${body.length}\r\n`)}${body}`;
};

/**
 * Runs `work`. Afterwards no connection may be left, and the host may have nothing that the daemon does not describe.
 */
async function leavingNothing(daemon: TestDaemon, work: () => Promise<void>): Promise<void> {
  await daemon.ok("run", "--rm", "--rootfs", "/", "busybox", "true"); // the first request loads code that stays loaded
  const before = descriptors(daemon);
  await work();
  await until(
    "the connections are closed",
    // A few descriptors belong to the process that is kept ready for the next command.
    () => connections(daemon) === 0 && descriptors(daemon) < before + 5,
    () => `${connections(daemon)} connections; ${descriptors(daemon)} descriptors, ${before} before`,
  );
  await assertHostHolds(daemon, await accountOf(daemon));
  assert.deepEqual(await daemon.client.drift(), []);
}

function descriptors({ pid }: TestDaemon): number {
  return readdirSync(`/proc/${pid}/fd`).length;
}

/** Returns the number of connections to the daemon's socket. They are sockets with its name in state 3, connected. */
function connections({ pid, socketPath }: TestDaemon): number {
  const sockets = readFileSync(`/proc/${pid}/net/unix`, "utf8").split("\n");
  return sockets.filter((line) => line.endsWith(` ${socketPath}`) && line.split(" ")[5] === "03").length;
}

/** Returns the largest resident memory that the daemon has had, in bytes. */
function peakMemory({ pid }: TestDaemon): number {
  const [, kilobytes] = /^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8")) ?? [];
  return Number(kilobytes) * 1024;
}

suite("a daemon with badly behaved clients", () => {
  test("200 incomplete requests do not delay others and change nothing", () =>
    withDaemon((daemon) =>
      leavingNothing(daemon, async () => {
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
        // The server's own tests check its time limits.
        for (const socket of sockets) socket.destroy();
        assert.deepEqual((await daemon.client.networks()).map(({ Name }) => Name).sort(), [
          "bridge",
          "host",
          "none",
          "whole",
        ]);
      }),
    ));

  test("bodies of 100 MB are refused before they are read", () =>
    withDaemon((daemon) =>
      leavingNothing(daemon, async () => {
        const before = peakMemory(daemon);
        const send = async () => {
          const socket = await connectTo(daemon.socketPath);
          socket.write(head("Transfer-Encoding: chunked\r\n"));
          const answer = allOf(socket);
          const chunk = Buffer.concat([
            Buffer.from("10000\r\n"),
            Buffer.alloc(65_536, 0x20),
            Buffer.from("\r\n"),
          ]);
          const taken = await sendUntilRefused(socket, { chunk, bytes: 100 * megabyte, answer });
          assert.ok(taken < 4 * megabyte, `the kernel accepted ${taken} bytes`);
          assert.match(await answer, /^HTTP\/1.1 413 .*"code":"BODY_TOO_LARGE"/s);
          socket.destroy();
        };
        await Promise.all(Array.from({ length: 20 }, send));
        const grown = peakMemory(daemon) - before;
        // Twenty bodies of the largest size, and Node's own memory for each connection.
        assert.ok(grown < 150 * megabyte, `grown by ${Math.round(grown / megabyte)} MB`);
      }),
    ));

  test("500 connections are served at the same time, and further clients too", () =>
    withDaemon((daemon) =>
      leavingNothing(daemon, async () => {
        const clients = Array.from(
          { length: 500 },
          () => new WeftClient({ socketPath: daemon.socketPath, keepAlive: true }),
        );
        try {
          for (const _ of ["first", "again"]) {
            const answers = await Promise.all(clients.map((client) => client.networks()));
            for (const answer of answers) assert.equal(answer.length, 3);
          }
          const names = await Promise.all(
            clients.slice(0, 20).map(async (client, i) => client.createNetwork({ Name: `n${i}` })),
          );
          assert.equal(names.length, 20);
          assert.equal((await daemon.ok("network", "ls", "-q")).split("\n").length, 23);
        } finally {
          for (const client of clients) client.close();
        }
      }),
    ));

  test("clients that disconnect during a change leave it complete or not begun", () =>
    withDaemon((daemon) =>
      leavingNothing(daemon, async () => {
        for (let i = 0; i < 20; i++) {
          const socket = await connectTo(daemon.socketPath);
          socket.write(create(`gone${i}`));
          if (i % 2 === 0) socket.destroySoon();
          else socket.destroy();
        }
        for (let i = 0; i < 20; i++) {
          const made = await daemon.client.network(`gone${i}`).catch(() => undefined);
          if (made === undefined) await daemon.client.createNetwork({ Name: `gone${i}` }).catch(() => {});
        }
        const all = (await daemon.client.networks()).map(({ Name }) => Name);
        assert.deepEqual(all.filter((name) => name.startsWith("gone")).length, 20);
        for (let i = 0; i < 20; i++) await daemon.client.removeNetwork(`gone${i}`);
      }),
    ));

  test("clients that are killed during a start or while they read output leave complete sandboxes", () =>
    withDaemon((daemon) =>
      leavingNothing(daemon, async () => {
        const writer = ["busybox", "sh", "-c", "while :; do echo line; sleep 0.05; done"];
        await daemon.ok("run", "-d", "--name", "writer", "--rootfs", "/", ...writer);
        const readers = Array.from({ length: 5 }, () => daemon.open("logs", "-f", "writer"));
        for (const { child } of readers) if (child.stdout !== null) await once(child.stdout, "data");
        // At different moments of the start.
        const starters = [0, 60, 90, 120, 150].map((ms, i) => ({
          ms,
          process: daemon.open("run", "-d", "--name", `box${i}`, "--rootfs", "/", "busybox", "sleep", "1000"),
        }));
        const begun = Date.now();
        for (const { ms, process } of starters) {
          await until("the moment has come", () => Date.now() - begun >= ms);
          process.child.kill("SIGKILL");
        }
        for (const one of readers) one.child.kill("SIGKILL");
        for (const one of [...readers, ...starters.map(({ process }) => process)]) await one.end();
        assert.equal((await daemon.client.container("writer")).State.Running, true);
        // The daemon finishes the work for disconnected clients, and others see the result.
        const settled = async () => (await daemon.client.containers({ all: true })).every(isSettled);
        await until("all started sandboxes are complete", settled);
        const { sandboxes } = await accountOf(daemon);
        for (const { Name } of sandboxes) await daemon.ok("container", "rm", "-f", Name);
      }),
    ));
});

function isSettled({ State }: { readonly State: string }): boolean {
  return State === "running" || State === "created";
}
