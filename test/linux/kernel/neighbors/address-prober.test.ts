import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import {
  type Clock,
  type MacAddress,
  parseAddress,
  parseMac,
  systemClock,
} from "../../../../src/core/index.ts";
import {
  type AddressConflict,
  type AddressProbe,
  AddressProber,
} from "../../../../src/linux/kernel/index.ts";
import { claimFilter } from "../../../../src/linux/kernel/neighbors/claim-filter.ts";
import { probeFrame } from "../../../../src/linux/kernel/neighbors/frames.ts";
import { type TestNetns, withNetns } from "../../../support/netns-fixture.ts";
import { arp, broadcastMac, linkOf, RawLink } from "../../../support/packets/index.ts";

const v4 = parseAddress("192.0.2.5");
const v6 = parseAddress("2001:db8::5");
const free4 = parseAddress("192.0.2.77");
const free6 = parseAddress("2001:db8::77");
const hostMac = parseMac("02:00:00:00:00:50");
const lowerMac = parseMac("02:00:00:00:00:01");
const machineMac = parseMac("02:00:00:00:00:90");

/** A fake clock whose `sleep` calls `onSleep` and then skips ahead instead of waiting. */
function instantClock(onSleep: () => void = () => {}): Pick<Clock, "monotonic" | "sleep"> {
  let now = 0;
  return {
    monotonic: () => now,
    sleep: async (ms, signal) => {
      await new Promise<void>((resolve) => setImmediate(resolve));
      onSleep();
      signal?.throwIfAborted();
      now += ms;
    },
  };
}

interface Fixture {
  readonly host: TestNetns;
  readonly machine: TestNetns;
  probe(
    request: Partial<AddressProbe> & Pick<AddressProbe, "addresses">,
    clock?: Pick<Clock, "monotonic" | "sleep">,
  ): Promise<readonly AddressConflict[]>;
}

/** Connects a host that has no addresses to a machine that owns {@link v4} and {@link v6}. */
async function withLink(work: (fixture: Fixture) => Promise<void>): Promise<void> {
  await withNetns(["host", "machine"], async ({ host, machine }) => {
    const end = ["peer", "name", "w0", "address", machineMac, "netns", machine.path];
    host.exec("ip", "link", "add", "w0", "address", hostMac, "type", "veth", ...end);
    machine.exec("ip", "address", "add", `${v4}/24`, "dev", "w0");
    machine.exec("ip", "address", "add", `${v6}/64`, "dev", "w0", "nodad");
    // A link doesn't respond until the kernel has processed its state change.
    for (const one of [host, machine]) one.exec("ip", "link", "set", "w0", "up");
    const probe: Fixture["probe"] = (request, clock = systemClock) =>
      new AddressProber(host.fd, clock).probe(linkOf(host.path, "w0"), {
        ours: [],
        windowMs: 200,
        ...request,
      });
    await work({ host, machine, probe });
  });
}

const packetSockets = (host: TestNetns) =>
  host
    .run(() => readFileSync("/proc/thread-self/net/packet", "utf8"))
    .trim()
    .split("\n").length - 1;

/** Probes until every address is reported as in use. Replies can be late under load. */
async function untilInUse(fixture: Fixture, addresses: AddressProbe["addresses"]) {
  for (;;) {
    const conflicts = await fixture.probe({
      addresses,
      shouldStop: (some) => some.length === addresses.length,
    });
    if (conflicts.length === addresses.length) return conflicts;
  }
}

test("finds which MAC uses an IP address, even from an interface with no IP of its own", async () => {
  await withLink(async (fixture) => {
    const conflicts = await untilInUse(fixture, [v4, v6]);
    assert.deepEqual(
      [...conflicts].sort((a, b) => (a.address < b.address ? -1 : 1)),
      [
        { address: v4, mac: machineMac },
        { address: v6, mac: machineMac },
      ],
    );
    assert.deepEqual(await fixture.probe({ addresses: [free4, free6] }), []);
  });
});

test("does not treat replies from weft's own MAC addresses as IP conflicts", async () => {
  await withLink(async (fixture) => {
    await untilInUse(fixture, [v4, v6]);
    assert.deepEqual(await fixture.probe({ addresses: [v4, v6], ours: [machineMac] }), []);
  });
});

test("sends three evenly spaced probes per address", async () => {
  await withLink(async ({ machine, probe }) => {
    await using raw = RawLink.open(machine.path, "w0");
    raw.drain();
    const sleeps: number[] = [];
    const clock = instantClock();
    const sleep = (ms: number, signal?: AbortSignal) => {
      sleeps.push(ms);
      return clock.sleep(ms, signal);
    };
    await probe({ addresses: [free4, free6], windowMs: 60 }, { ...clock, sleep });
    const expected = [probeFrame(hostMac, free4), probeFrame(hostMac, free6)].map((one) =>
      one.toString("hex"),
    );
    const received = raw.drain().map((one) => one.toString("hex"));
    assert.deepEqual(
      received.filter((one) => expected.includes(one)),
      [...expected, ...expected, ...expected],
    );
    assert.deepEqual(sleeps, [10, 10, 10, 10, 10, 10]);
  });
});

/** Probes two free addresses while the other machine sends `frames`, and returns the conflicts. */
async function whileSending(
  fixture: Fixture,
  frames: (raw: RawLink) => readonly Buffer[],
  ours: MacAddress[] = [],
) {
  await using raw = RawLink.open(fixture.machine.path, "w0");
  const inject = () => {
    for (const frame of frames(raw)) raw.send(frame);
  };
  return await fixture.probe({ addresses: [free4, free6], ours, windowMs: 30 }, instantClock(inject));
}

test("when two hosts probe for the same IP address at once, the lower MAC address wins", async () => {
  await withLink(async (fixture) => {
    const probes = (mac: MacAddress) => () => [probeFrame(mac, free4), probeFrame(mac, free6)];
    assert.deepEqual(await whileSending(fixture, probes(machineMac)), []);
    assert.deepEqual(
      await whileSending(fixture, probes(hostMac)),
      [],
      "ignores our own probes reflected by a switch",
    );
    assert.deepEqual(await whileSending(fixture, probes(lowerMac)), [
      { address: free4, mac: lowerMac },
      { address: free6, mac: lowerMac },
    ]);
    assert.deepEqual(await whileSending(fixture, probes(lowerMac), [lowerMac]), []);
  });
});

test("treats any untagged ARP packet from the probed address as a conflict", async () => {
  await withLink(async (fixture) => {
    const hop = { from: machineMac, to: broadcastMac };
    const request = { operation: "request", sender: free4, target: "192.0.2.200" } as const;
    assert.deepEqual(await whileSending(fixture, () => [arp({ ...hop, vlan: 10 }, request)]), []);
    assert.deepEqual(await whileSending(fixture, () => [arp(hop, { ...request, sender: v4 })]), []);
    assert.deepEqual(await whileSending(fixture, () => [arp(hop, request)]), [
      { address: free4, mac: machineMac },
    ]);
  });
});

test("fifty concurrent probes share two sockets and get separate results", async () => {
  await withLink(async ({ host, machine }) => {
    const addresses = Array.from({ length: 50 }, (_, i) => parseAddress(`192.0.2.${100 + i}`));
    for (const [i, one] of addresses.entries())
      if (i % 2 === 0) machine.exec("ip", "address", "add", `${one}/24`, "dev", "w0");
    const sockets = new Set<number>();
    const prober = new AddressProber(host.fd, {
      ...systemClock,
      sleep: (ms, signal) => {
        sockets.add(packetSockets(host));
        return systemClock.sleep(ms, signal);
      },
    });
    const link = linkOf(host.path, "w0");
    const results = () =>
      Promise.all(
        addresses.map((one) => prober.probe(link, { addresses: [one, free6], ours: [], windowMs: 200 })),
      );
    const expected = addresses.map((address, i) => (i % 2 === 0 ? [{ address, mac: machineMac }] : []));
    // Retry in case replies were late under load.
    let found = await results();
    for (let i = 0; i < 20 && found.flat().length < 25; i++) found = await results();
    assert.deepEqual(found, expected);
    assert.deepEqual([...sockets], [2]);
  });
});

for (const count of [61, 200, 2000]) {
  test(`probes ${count} addresses concurrently despite a low socket memory limit (optmem_max)`, async () => {
    await withLink(async (fixture) => {
      const { host, machine } = fixture;
      const limit = "/proc/sys/net/core/optmem_max"; // per namespace since Linux 6.8
      host.run(() => {
        if (existsSync(limit)) writeFileSync(limit, "20480");
      });
      await using raw = RawLink.open(machine.path, "w0");
      const hop = { from: machineMac, to: broadcastMac };
      const inject = () => {
        raw.send(arp(hop, { operation: "reply", sender: four(count - 1), target: "192.0.2.200" }));
        // When two hosts probe for the same address, the lower MAC wins.
        raw.send(probeFrame(lowerMac, six(count - 1)));
      };
      const four = (i: number) => parseAddress(`10.1.${i >> 8}.${i & 255}`);
      const six = (i: number) => parseAddress(`2001:db8:1::${(i + 1).toString(16)}`);
      const prober = new AddressProber(host.fd, instantClock(inject));
      const link = linkOf(host.path, "w0");
      const results = await Promise.all(
        Array.from({ length: count }, (_, i) =>
          prober.probe(link, { addresses: [four(i), six(i)], ours: [], windowMs: 30 }),
        ),
      );
      assert.deepEqual(results.slice(0, -1).flat(), []);
      assert.deepEqual(results.at(-1), [
        { address: four(count - 1), mac: machineMac },
        { address: six(count - 1), mac: lowerMac },
      ]);
    });
  });
}

test("falls back to a fixed-size socket filter for more than 60 addresses", () => {
  const filterOf = (family: 4 | 6, count: number) =>
    claimFilter(
      1,
      family,
      Array.from({ length: count }, (_, i) =>
        parseAddress(family === 4 ? `10.0.${i >> 8}.${i & 255}` : `::${i}`),
      ),
    );
  for (const family of [4, 6] as const) {
    assert.ok(filterOf(family, 61).length < filterOf(family, 2).length + 8 * 8);
    assert.deepEqual(filterOf(family, 61), filterOf(family, 2000));
    // The largest per-address filter must fit in optmem_max, even if the kernel expands each 8-byte
    // instruction into three.
    assert.ok(2 * 3 * filterOf(family, 60).length < 20_480);
  }
});

test("defends a reserved IP address by replying to other hosts' ARP and NDP probes", async () => {
  await withLink(async ({ host, machine }) => {
    const lower = new AddressProber(host.fd, systemClock); // hostMac is lower than machineMac
    const link = linkOf(host.path, "w0");
    const targets = { addresses: [free4, free6], ours: [] };
    const guard = lower.guard(link, targets);
    const other = {
      ...targets,
      windowMs: 2000,
      shouldStop: (conflicts: readonly AddressConflict[]) => conflicts.length === 2,
    };
    const higher = new AddressProber(machine.fd, systemClock);
    const conflicts = await higher.probe(linkOf(machine.path, "w0"), other);
    assert.deepEqual(
      [...conflicts].sort((a, b) => (a.address < b.address ? -1 : 1)),
      [
        { address: free4, mac: hostMac },
        { address: free6, mac: hostMac },
      ],
    );
    assert.deepEqual(guard.conflicts(), [], "the other host backs off");
    const raw = RawLink.open(machine.path, "w0");
    try {
      const hop = { from: machineMac, to: broadcastMac };
      raw.send(arp(hop, { operation: "request", sender: free4, target: "192.0.2.200" }));
      raw.send(probeFrame(lowerMac, free6));
      while (guard.conflicts().length < 2) await systemClock.sleep(1);
    } finally {
      await raw.close();
    }
    assert.deepEqual(guard.conflicts(), [
      { address: free4, mac: machineMac },
      { address: free6, mac: lowerMac },
    ]);
    guard.end();
    guard.end();
    while (packetSockets(host) > 0) await systemClock.sleep(1); // closed on another thread
  });
});

test("reports no IP conflicts after the monitored interface is deleted", async () => {
  await withLink(async ({ host }) => {
    const prober = new AddressProber(host.fd, systemClock);
    const targets = { addresses: [free4], ours: [] };
    const guard = prober.guard(linkOf(host.path, "w0"), targets);
    host.exec("ip", "link", "del", "w0");
    assert.deepEqual(guard.conflicts(), []);
    guard.end();
    assert.deepEqual(prober.guard({ index: 4711, mac: hostMac }, targets).conflicts(), []);
  });
});

test("canceling a probe releases its sockets and multicast memberships", async () => {
  await withLink(async ({ host, probe }) => {
    const group = "3333ff000077"; // solicited-node group of free6
    const groups = () => host.run(() => readFileSync("/proc/thread-self/net/dev_mcast", "utf8"));
    const controller = new AbortController();
    const during: string[] = [];
    const clock = instantClock(() => {
      during.push(groups());
      assert.match(host.exec("ip", "-d", "-o", "link", "show", "w0"), /promiscuity 0 .*allmulti 0/);
      if (during.length === 3) controller.abort(new Error("enough"));
    });
    const request = { addresses: [free4, free6], signal: controller.signal };
    await assert.rejects(probe(request, clock), { code: "ABORTED" });
    assert.equal(during.length, 3);
    for (const one of during) assert.ok(one.includes(group));
    while (packetSockets(host) > 0) await systemClock.sleep(1); // closed on another thread
    assert.ok(!groups().includes(group));
  });
});

test("a probe completes without error if its link goes down or is deleted", async () => {
  await withLink(async ({ host, probe }) => {
    const down = instantClock(() => host.exec("ip", "link", "set", "w0", "down"));
    assert.deepEqual(await probe({ addresses: [free4, free6] }, down), []);
    host.exec("ip", "link", "set", "w0", "up");
    let gone = false;
    const deleting = instantClock(() => {
      if (!gone) host.exec("ip", "link", "del", "w0");
      gone = true;
    });
    assert.deepEqual(await probe({ addresses: [free4, free6] }, deleting), []);
    const prober = new AddressProber(host.fd, systemClock);
    const nowhere = { index: 4711, mac: hostMac };
    assert.deepEqual(await prober.probe(nowhere, { addresses: [free4], ours: [], windowMs: 200 }), []);
  });
});

test("detects a reply during a flood of unrelated frames", async () => {
  await withLink(async (fixture) => {
    const hop = { from: machineMac, to: broadcastMac };
    const other = arp(hop, { operation: "request", sender: "198.51.100.1", target: "198.51.100.2" });
    const own = arp(hop, { operation: "reply", sender: free4, target: "192.0.2.200" });
    // Enough frames to overflow the socket buffer if they weren't filtered out.
    const flood = () => [...Array.from({ length: 3000 }, () => other), own];
    assert.deepEqual(await whileSending(fixture, flood), [{ address: free4, mac: machineMac }]);
  });
});

test("probing works on a macvlan parent link", async () => {
  await withLink(async (fixture) => {
    const { host } = fixture;
    for (const [name, mode] of [
      ["mv0", "bridge"],
      ["mv1", "private"],
    ] as const) {
      host.exec("ip", "link", "add", "link", "w0", "name", name, "type", "macvlan", "mode", mode);
      host.exec("ip", "link", "set", name, "up");
    }
    assert.equal((await untilInUse(fixture, [v4, v6])).length, 2);
    assert.deepEqual(await fixture.probe({ addresses: [free4, free6] }), []);
  });
});
