import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, systemRandom } from "../../../../src/core/index.ts";
import { assignTags } from "../../../../src/diagnostics/trace/node/probe.ts";
import { withNetns } from "../../../support/netns-fixture.ts";

const packets = Array.from({ length: 50 }, () => ({ address: parseAddress("127.0.0.1") }));

for (const protocol of ["tcp", "udp"] as const)
  test(`${protocol} probes avoid the source ports of recent probes`, () =>
    withNetns(["host"], ({ host }) => {
      host.exec("ip", "link", "set", "lo", "up");
      host.exec("sysctl", "-qw", "net.ipv4.ip_local_port_range=40000 40099");
      const recent = new Set<number>();
      // The third batch has to fall back to the spare ports, although the application has free ones.
      const batches = [1, 2, 3].map(() =>
        assignTags(host.path, { protocol, port: 80 }, packets, systemRandom, recent),
      );
      assert.equal(new Set(batches.flatMap(({ probes }) => probes.map(({ tag }) => tag))).size, 150);
      assert.ok(batches.every(({ hasNoFreePort }) => !hasNoFreePort));
    }));

test("forgets the oldest source ports first", () =>
  withNetns(["host"], ({ host }) => {
    const recent = new Set(Array.from({ length: 1024 }, (_, port) => port));
    assignTags(host.path, { protocol: "tcp", port: 80 }, packets, systemRandom, recent);
    assert.deepEqual([recent.size, recent.has(49), recent.has(50)], [1024, false, true]);
  }));
