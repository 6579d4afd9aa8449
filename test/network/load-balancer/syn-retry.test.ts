import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { type Id, parseAddress } from "../../../src/core/index.ts";
import { NamespaceTracer } from "../../../src/diagnostics/trace/node/namespace-tracer.ts";
import { socketAddress } from "../../../src/linux/kernel/index.ts";
import { conntrack, NETLINK_NETFILTER, NetlinkSocket } from "../../../src/linux/kernel/netlink/index.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { families } from "../../e2e/attack.ts";
import { ask, taskPort, withFlow } from "../../e2e/services/flow-client.ts";
import { setWeight, type VipFixture, vips, webOn, withVip } from "../../e2e/services/vip-fixture.ts";
import { until } from "../../e2e/until.ts";
import { type NamedNetns, namedNetns } from "../../support/named-netns.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { frame, packet, tcp } from "../../support/packets/index.ts";
import { linkOf, RawLink } from "../../support/packets/raw-link.ts";
import { runProgram } from "../../support/peers/programs.ts";

needsKernel("nftables timeout");

function withTwoTasks(work: (fixture: VipFixture) => Promise<void>): Promise<void> {
  return withVip(async (fixture) => {
    for (const task of ["a", "b"]) await setWeight(fixture.host, task, 1);
    await work(fixture);
  });
}

/** Returns a namespace's conntrack entries by source port. */
function flowsIn({ path }: NamedNetns): ReadonlyMap<number | undefined, conntrack.Flow> {
  using socket = NetlinkSocket.openAt(path, NETLINK_NETFILTER);
  return new Map(conntrack.listFlows(socket).map((flow) => [flow.original.sourcePort, flow]));
}

let lastPort = 20_000;

/**
 * Sends a SYN that no task answers, because it has no checksum. Each has its own port, so that it is balanced as if
 * the previous entry had expired. SYNs with the same sequence number look like retransmissions. Returns the port.
 */
function sendSyn(client: NamedNetns, address: string, sequence: number, port = ++lastPort): number {
  const header = Buffer.alloc(20);
  header.writeUInt16BE(port, 0);
  header.writeUInt16BE(taskPort, 2);
  header.writeUInt32BE(sequence, 4);
  header.writeUInt16BE(0x5002, 12); // five words, SYN
  const fd = client.run(() =>
    sys.socket(address.includes(":") ? sys.AF_INET6 : sys.AF_INET, sys.SOCK_RAW, 6),
  );
  try {
    sys.connectNow(fd, socketAddress(parseAddress(address), 0), address);
    sys.send(fd, header, "send", "SYN");
  } finally {
    sys.close(fd);
  }
  return port;
}

/** Whether the SYN from `port` is forgotten within a second, or already has been. */
function expiresEarly(client: NamedNetns, port: number): boolean {
  return (flowsIn(client).get(port)?.timeoutSeconds ?? 0) <= 1;
}

test("balances an unanswered SYN again", (t) =>
  withTwoTasks(async ({ host, network, client, a }) => {
    for (const family of families) {
      const send = (sequence: number) => sendSyn(client, vips[family], sequence);
      await t.test(`forgets only the first three ${family} SYNs of a connection early`, () => {
        assert.deepEqual(
          [1, 1, 1, 1, 2].map((sequence) => expiresEarly(client, send(sequence))),
          [true, true, true, false, true],
        );
      });
      await t.test(`an ${family} retransmission can't fall into step with the round-robin counter`, () => {
        // With one other connection in between, the counter would always return to the same task.
        const rounds = Array.from({ length: 100 }, (_, at) => [1000 + at, 2000 + at, 1000 + at].map(send));
        const flows = flowsIn(client);
        const moved = rounds.filter(
          ([first, , again]) => flows.get(first)?.reply.source !== flows.get(again)?.reply.source,
        );
        assert.ok(moved.length >= 25, `${moved.length} of 100`);
      });
      await t.test(`doesn't reset an ${family} SYN-ACK that comes too late`, async () => {
        await using link = RawLink.open(a.path, "eth0");
        const macs = { from: link.mac, to: linkOf(client.path, "eth0").mac };
        const ends = { source: a[family], target: client[family] };
        link.send(frame(macs, packet(ends, tcp(taskPort, 10_001, ["syn", "ack"], ""))));
        // The reset for a closed port still goes out, and would follow the other.
        link.send(frame(macs, packet(ends, tcp(taskPort, 10_002, ["syn"], ""))));
        const offset = family === "ipv4" ? 34 : 54;
        const ports: number[] = [];
        await until("the closed port is reported", () => {
          for (const one of link.drain()) if (one.length >= offset + 20) ports.push(one.readUInt16BE(offset));
          return ports.includes(10_002);
        });
        assert.ok(!ports.includes(10_001));
      });
    }
    await t.test("a traced probe keeps its task, so that the trace shows why it fails", async () => {
      const id = "1".repeat(64) as Id; // 64 hexadecimal digits
      const probes = [{ address: parseAddress(vips.ipv4), tag: 10_003 }];
      const round = { id, node: id, protocol: "tcp", kind: "connect", port: taskPort, probes } as const;
      const tracer = new NamespaceTracer(client.path, round);
      try {
        assert.equal(expiresEarly(client, sendSyn(client, vips.ipv4, 3, 10_003)), false);
        assert.equal(expiresEarly(client, sendSyn(client, vips.ipv4, 4)), true);
      } finally {
        await tracer.close();
      }
    });
    await t.test("a client with session affinity keeps its task", async () => {
      await host.controller.setServices([{ ...webOn(network), balance: "client" }]);
      assert.equal(expiresEarly(client, sendSyn(client, vips.ipv4, 5)), false);
    });
  }));

test("keeps a connection's other timeouts", (t) =>
  withTwoTasks(async ({ host, network }) => {
    const { controller } = host;
    const { key } = await controller.createSandbox("tuned", {
      endpoints: [{ network }],
      sysctls: { "net.netfilter.nf_conntrack_tcp_timeout_established": "7200" },
    });
    const client = namedNetns("tuned", key);
    const call = (port: number) => ({ address: vips.ipv4, from: ["0.0.0.0", port] as const });
    const hoursLeft = (port: number) => Math.round((flowsIn(client).get(port)?.timeoutSeconds ?? 0) / 3600);

    await t.test("uses the container's own sysctls and weft's half-close timeout", async () => {
      await withFlow(client, call(10_001), async (send) => {
        await send();
        await until("the reply is acknowledged", () => hoursLeft(10_001) === 2);
      });
      assert.match(await runProgram(key, "nft", ["list", "ruleset"]), /close_wait : (3600|1h)\b/);
      assert.deepEqual(await controller.drift(), []);
    });
    await t.test("a repair applies a changed sysctl, and open connections survive it", () =>
      withFlow(client, call(10_002), async (send) => {
        const reply = await send();
        client.run(() =>
          writeFileSync("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_time_wait", "10800"),
        );
        assert.notDeepEqual(await controller.drift(), []);
        assert.deepEqual(await controller.repair(), []);
        assert.deepEqual(await controller.drift(), []);
        assert.match(await runProgram(key, "nft", ["list", "ruleset"]), /time_wait : (10800|3h)\b/);

        assert.equal(await send(), reply);
        await until("the reply is acknowledged", () => hoursLeft(10_002) === 2);
        await ask(client, call(10_003));
      }),
    );
  }));
