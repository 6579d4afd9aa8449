import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { HostProbes, type ProbeResult, probeHost } from "../../src/cluster/host-probes.ts";
import { newId, parseAddress, systemRandom } from "../../src/core/index.ts";

const address = parseAddress("127.0.0.1");

test("a probe tells a daemon that listens from a kernel that answers alone", async () => {
  const server = createServer((socket) => socket.destroy()).listen(0, address);
  await once(server, "listening");
  const { port } = server.address() as AddressInfo; // a TCP server's address
  assert.equal(await probeHost({ address, port }), "accepted");
  await once(server.close(), "close");
  assert.equal(await probeHost({ address, port }), "refused");
});

test("a host gets two probes a second, however many ask, and only answers count", async () => {
  let now = 0;
  const results: ProbeResult[] = ["accepted", "refused", "silent"];
  const probes = new HostProbes(
    { monotonic: () => now },
    async () => results.shift() ?? assert.fail("too many probes"),
  );
  const node = newId(systemRandom);
  for (; now < 1000; now += 100) await probes.probe(node, { address, port: 1 });
  const { answered, accepted } = probes.probe(node, { address, port: 1 });
  assert.deepEqual([results, answered, accepted], [[], 400, 0]);
});
