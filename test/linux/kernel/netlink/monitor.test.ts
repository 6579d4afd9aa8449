import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { isKernelError } from "../../../../src/linux/kernel/kernel-error.ts";
import { type MonitorEvent, NetlinkMonitor } from "../../../../src/linux/kernel/netlink/monitor.ts";
import {
  changeLink,
  createLink,
  decodeLink,
  RTNLGRP_LINK,
} from "../../../../src/linux/kernel/netlink/rtnetlink/index.ts";
import { NETLINK_ROUTE } from "../../../../src/linux/kernel/netlink/socket.ts";
import { type TestNetns, withNetns } from "../../../support/netns-fixture.ts";

const threads = () => readdirSync("/proc/self/task").length;
const fdCount = () => readdirSync("/proc/self/fd").length;

function listen({ fd }: TestNetns, receiveBufferBytes?: number) {
  const monitor = NetlinkMonitor.open({
    netnsFd: fd,
    family: NETLINK_ROUTE,
    groups: [RTNLGRP_LINK],
    receiveBufferBytes,
  });
  const events: MonitorEvent[] = [];
  monitor.subscribe((batch) => events.push(...batch));
  const names = () =>
    events.map((event) => (event.kind === "message" ? decodeLink(event.message)?.name : event.kind));
  return { monitor, events, names };
}

const bridges = (count: number, prefix = "b") =>
  Array.from({ length: count }, (_, i) =>
    createLink({ name: `${prefix}${i}`, group: 7, kind: { kind: "bridge" } }),
  );

test("a monitor reports changes in its own namespace, in order", async () => {
  await withNetns(2, async ([a, b]) => {
    const inA = listen(a);
    const inB = listen(b);
    a.netlink().request(bridges(3));
    await inA.monitor.flush();
    await inB.monitor.flush();
    assert.deepEqual(inA.names(), ["b0", "b1", "b2"]);
    assert.deepEqual(inB.names(), []);
    await inA.monitor.close();
    b.netlink().request(bridges(1));
    await inB.monitor.flush();
    assert.deepEqual(inB.names(), ["b0"]);
    await inB.monitor.close();
  });
});

test("delivers netlink events to subscribers without being polled", async (t) => {
  const keepAlive = setTimeout(() => {}, 60_000); // an open monitor doesn't keep the process alive
  t.after(() => clearTimeout(keepAlive));
  await withNetns(1, async ([ns]) => {
    const { monitor } = listen(ns);
    const received = new Promise<readonly MonitorEvent[]>((resolve) => monitor.subscribe(resolve));
    ns.exec("ip", "link", "add", "br0", "type", "bridge");
    assert.equal((await received)[0]?.kind, "message");
    await monitor.close();
  });
});

test("reports lost events when the receive buffer overflows", async () => {
  await withNetns(1, async ([ns]) => {
    const { monitor, names } = listen(ns, 4096);
    const socket = ns.netlink();
    const burst = Array.from({ length: 1000 }, (_, i) => changeLink("lo", { mtu: 2000 + i }));
    // The monitor thread reads concurrently, so repeat until it falls behind.
    for (let round = 0; round < 100 && !names().includes("overrun"); round++) {
      socket.request(burst);
      await monitor.flush();
    }
    assert.ok(names().includes("overrun"));
    assert.equal(names()[0], "lo");
    await monitor.close();
  });
});

test("close() stops the thread and closes every descriptor, even during a burst of events", async () => {
  await withNetns(1, async ([ns]) => {
    const first = listen(ns);
    await first.monitor.close();
    const before = { threads: threads(), fds: fdCount() };
    for (let round = 0; round < 5; round++) {
      const open = Array.from({ length: 3 }, () => listen(ns));
      assert.ok(threads() > before.threads);
      ns.netlink().request(bridges(20, `r${round}x`));
      await Promise.all(open.map(({ monitor }) => monitor.close()));
      assert.equal(threads(), before.threads);
    }
    // The five ns.netlink() sockets stay open until the namespace is removed.
    assert.equal(fdCount() - 5, before.fds);
  });
});

test("delivers no events after close()", async () => {
  await withNetns(1, async ([ns]) => {
    const { monitor, names } = listen(ns);
    ns.netlink().request(bridges(10));
    const closed = monitor.close();
    assert.equal(monitor.close(), closed);
    await closed;
    await monitor.flush();
    assert.deepEqual(names(), []);
  });
});

test("rejects an invalid multicast group or namespace without leaking a descriptor", async () => {
  await withNetns(1, async ([ns]) => {
    const before = fdCount();
    const open = (options: { groups: number[]; netnsFd: number }) =>
      NetlinkMonitor.open({ family: NETLINK_ROUTE, ...options });
    assert.throws(
      () => open({ groups: [10_000], netnsFd: ns.fd }),
      (error) => isKernelError(error, "EINVAL"),
    );
    assert.throws(
      () => open({ groups: [RTNLGRP_LINK], netnsFd: 9999 }),
      (error) => isKernelError(error, "EBADF"),
    );
    assert.equal(fdCount(), before);
  });
});

test("the monitor thread does not block process exit", () => {
  const file = new URL("../../../../src/linux/kernel/netlink/monitor.ts", import.meta.url).href;
  const program = `
    const { NetlinkMonitor } = await import(${JSON.stringify(file)});
    const monitor = NetlinkMonitor.open({ family: 0, groups: [1] });
    await monitor.flush();
    process.exit(7);
  `;
  const result = spawnSync(process.execPath, ["--input-type=module", "-e", program], { timeout: 20_000 });
  assert.equal(result.status, 7, result.stderr.toString());
});
