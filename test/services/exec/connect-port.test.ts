import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { listeningSocket } from "../../../src/cluster/manager/listener.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { inNetnsAt } from "../../../src/linux/kernel/index.ts";
import { connectPort } from "../../../src/services/exec/connect-port.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { runProgram } from "../../support/peers/programs.ts";

test("connects to a container port regardless of which local address the server listens on", () =>
  withNetns(1, async ([{ path }]) => {
    await runProgram(path, "sh", ["-c", "ip link set lo up; ip address add 192.0.2.7/32 dev lo"]);
    const listeners = { "127.0.0.1": 1, "::1": 2, "192.0.2.7": 3, "0.0.0.0": 4 };
    const servers = Object.entries(listeners).map(([address, port]) =>
      createServer((socket) => socket.end(address)).listen({
        fd: inNetnsAt(path, () => listeningSocket(parseAddress(address), port, 10_000)),
      }),
    );
    // Add a second listener on port 2. The kernel lists it first, but loopback must be preferred.
    servers.push(
      createServer((socket) => socket.end("another")).listen({
        fd: inNetnsAt(path, () => listeningSocket(parseAddress("192.0.2.7"), 2, 10_000)),
      }),
    );
    try {
      for (const [address, port] of Object.entries(listeners))
        assert.equal(await text((await connectPort(path, port, "task web")).end()), address);
      const halfOpen = await connectPort(path, 4, "task web");
      await once(halfOpen.resume(), "end");
      await nextTurn();
      assert.deepEqual([halfOpen.remoteAddress, halfOpen.writable], ["127.0.0.1", true]);
      halfOpen.destroy();
      await assert.rejects(connectPort(path, 9, "task web"), {
        code: "CONNECTION_FAILED",
        message: "task web listens on 1, 2, 3, 4, not on 9",
      });
      await runProgram(path, "nft", [
        "table inet t { chain c { type filter hook input priority 0; tcp dport 1 reject with tcp reset; }; }",
      ]);
      await assert.rejects(
        connectPort(path, 1, "task web"),
        /cannot connect to port 1 of task web: .*ECONNREFUSED/,
      );
    } finally {
      await Promise.all(servers.map((server) => once(server.close(), "close")));
    }
  }));
