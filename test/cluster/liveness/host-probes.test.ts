import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { HostProbes, type ProbeResult, probeHost } from "../../../src/cluster/liveness/host-probes.ts";
import { newId, parseAddress, systemRandom } from "../../../src/core/index.ts";
import { canPing } from "../../../src/linux/kernel/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";

const address = parseAddress("127.0.0.1");

test("distinguishes a listening daemon from a live host that refuses the connection", async () => {
  const server = createServer((socket) => socket.destroy()).listen(0, address);
  await once(server, "listening");
  const { port } = server.address() as AddressInfo; // TCP listener
  assert.equal(await probeHost({ address, port }), "accepted");
  await once(server.close(), "close");
  assert.equal(await probeHost({ address, port }), "refused");
});

test("treats a host with a full accept queue as alive, and one that drops all packets as down", async () => {
  // This server never calls accept(), and fills its backlog with its own connections.
  const program = `use IO::Socket::INET; $| = 1; $server = IO::Socket::INET->new(LocalAddr => "${address}", Listen => 1);
    push @held, IO::Socket::INET->new(PeerAddr => "${address}", PeerPort => $server->sockport) for 1..2;
    print $server->sockport; <STDIN>`;
  const daemon = spawn("perl", ["-e", program]);
  try {
    const [port] = await once(daemon.stdout, "data");
    assert.equal(await probeHost({ address, port: Number(port) }), "accepted");
  } finally {
    daemon.stdin.end();
  }
  await withNetns(["cut"], async ({ cut }) => {
    cut.exec("ip", "link", "set", "lo", "up");
    cut.exec(
      "nft",
      "add table inet t; add chain inet t in { type filter hook input priority 0; policy drop; }",
    );
    const deps = { clock: { sleep: async () => {} }, random: systemRandom };
    for (const loopback of ["127.0.0.1", "::1"].map(parseAddress))
      assert.deepEqual(
        [await canPing(loopback, deps), await cut.run(() => canPing(loopback, deps))],
        [true, false],
      );
  });
});

test("tracks how long a host has been continuously refusing connections", async () => {
  let now = 0;
  let result: ProbeResult = "refused";
  const probes = new HostProbes({ monotonic: () => now }, async () => result);
  const refusedSince = async (time: number, next: ProbeResult) => {
    [now, result] = [time, next];
    await probes.probe("host", { address, port: 1 });
    return probes.probe("host", { address, port: 1 }).refusedSince;
  };
  const steps = [
    [0, "refused", 0],
    [500, "refused", 0],
    [1000, "silent", Number.POSITIVE_INFINITY],
    [1500, "refused", 1500],
    [2000, "accepted", Number.POSITIVE_INFINITY],
    [2500, "refused", 2500],
    [60_000, "refused", 2500],
  ] as const;
  for (const [time, next, expected] of steps)
    assert.equal(await refusedSince(time, next), expected, `at ${time}`);
  probes.clearRefused("host");
  assert.equal(await refusedSince(61_000, "refused"), 61_000);
});

test("probes a host at most twice per second", async () => {
  let now = 0;
  const results: ProbeResult[] = ["accepted", "refused", "silent"];
  const probes = new HostProbes(
    { monotonic: () => now },
    async () => results.shift() ?? assert.fail("too many probes"),
  );
  const node = newId(systemRandom);
  for (; now < 1000; now += 100) await probes.probe(node, { address, port: 1 });
  const { replied, accepted } = probes.probe(node, { address, port: 1 });
  assert.deepEqual([results, replied, accepted], [[], 400, 0]);
});
