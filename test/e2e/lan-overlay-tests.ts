import assert from "node:assert/strict";
import { test } from "node:test";
import { floodFindings } from "../../src/diagnostics/doctor/flood-findings.ts";
import { LinuxFacts } from "../../src/linux/facts/index.ts";
import { overlayOption } from "../../src/network/drivers/index.ts";
import { broadcastMac, frame, packet, RawLink, sendFrom, udp } from "../support/packets/index.ts";
import { runProgram } from "../support/peers/programs.ts";
import type { Agent } from "./agent.ts";
import { type FamilyName, families, labeled, labelsIn } from "./attack.ts";
import { setBridgeNetfilter } from "./attack-fixture.ts";
import { withCapture } from "./capture.ts";
import {
  type OverlayFixture,
  type OverlayHost,
  sandboxOf,
  underlayOf,
  withOverlay,
} from "./overlay-fixture.ts";
import { until } from "./until.ts";

const port = 5300;
const floating = { ipv4: "10.88.0.99", ipv6: "fd88::99" } as const;
const ip = ({ sandbox }: OverlayHost, line: string) => runProgram(sandbox.key, "ip", line.split(" "));

async function floodsArrive({ hosts: [one, ...others] }: OverlayFixture): Promise<void> {
  const addresses = ["10.88.0.255", "255.255.255.255", "224.0.0.1", "ff02::1"];
  for (const other of others)
    await withCapture([other.sandbox.key], async (waitFor) => {
      for (const address of addresses) {
        const source = sandboxOf(1)[address.includes(":") ? "ipv6" : "ipv4"];
        sendFrom(one.sandbox.key, { address, port, source, link: "eth0" }, Buffer.from(labeled(address)));
      }
      await waitFor(...addresses);
    });
}

async function addressMoves({ hosts: [one, two, three] }: OverlayFixture, agent: Agent): Promise<void> {
  for (const owner of [one, two]) {
    await ip(owner, `address add ${floating.ipv4}/24 dev eth0`);
    await ip(owner, `address add ${floating.ipv6}/64 dev eth0 nodad`);
    await ip(three, "neighbor flush dev eth0");
    for (const family of families) assert.equal(await agent.reach(floating[family]), sandboxOf(3)[family]);
    await ip(owner, `address del ${floating.ipv4}/24 dev eth0`);
    await ip(owner, `address del ${floating.ipv6}/64 dev eth0`);
  }
}

async function macMoves({ hosts: [one, two, three] }: OverlayFixture, agent: Agent): Promise<void> {
  const mac = "00:00:5e:00:01:33"; // VRRP (RFC 9568 §7.3)
  for (const family of families)
    await ip(three, `neighbor replace ${floating[family]} dev eth0 lladdr ${mac}`);
  for (const owner of [one, two]) {
    await ip(owner, `link add vrrp link eth0 address ${mac} up type macvlan`);
    await ip(owner, `address add ${floating.ipv4}/32 dev vrrp`);
    await ip(owner, `address add ${floating.ipv6}/128 dev vrrp nodad`);
    for (const family of families) assert.equal(await agent.reach(floating[family]), sandboxOf(3)[family]);
    await ip(owner, "link del vrrp");
  }
}

/** Sends `count` frames from the first sandbox and returns how many the second one receives. */
async function countDelivered(
  { hosts: [one, two] }: OverlayFixture,
  count: number,
  to?: string,
): Promise<number> {
  const [sender, receiver] = [RawLink.open(one.sandbox.key, "eth0"), RawLink.open(two.sandbox.key, "eth0")];
  const route = { source: sandboxOf(1).ipv4, target: "10.88.0.98" };
  const frameOf = (mac: string, label: string) =>
    frame({ from: sender.mac, to: mac as typeof sender.mac }, packet(route, udp(port, port, labeled(label)))); // callers pass valid MACs
  try {
    const flood = frameOf(to ?? receiver.mac, "flood");
    for (let sent = 0; sent < count; sent++) sender.send(flood);
    sender.send(frameOf(receiver.mac, "end"));
    const labels: string[] = [];
    await until("the last frame has arrived", () => {
      for (const one of receiver.drain()) labels.push(...labelsIn([one]));
      return labels.includes("end");
    });
    return labels.filter((label) => label === "flood").length;
  } finally {
    await Promise.all([sender.close(), receiver.close()]);
  }
}

async function floodIsLimited(fixture: OverlayFixture): Promise<void> {
  const [{ host }] = fixture.hosts;
  using facts = new LinuxFacts(host.netns.path);
  assert.equal(await countDelivered(fixture, 3000), 3000);
  assert.deepEqual(floodFindings(facts, host.controller), []);
  for (const to of [broadcastMac, "02:00:00:00:00:99"])
    await until(`frames to ${to} are dropped`, async () => (await countDelivered(fixture, 3000, to)) < 3000);
  assert.match(
    floodFindings(facts, host.controller)[0]?.Found ?? "",
    /^\d+ frames from box were dropped before reaching/,
  );
}

async function floodListTracksHosts({ hosts: [{ host, network }] }: OverlayFixture, underlay: FamilyName) {
  const link = `vx-${network.id.slice(0, 12)}`;
  const floodList = () =>
    Array.from(
      host.netns.exec("bridge", "fdb", "show", "dev", link).matchAll(/^00:00:00:00:00:00 dst (\S+)/gm),
      ([, to]) => to,
    ).sort();
  const [second, third] = [underlayOf(2)[underlay], underlayOf(3)[underlay]];
  assert.deepEqual(floodList(), [second, third]);
  host.netns.exec("bridge", "fdb", "del", "00:00:00:00:00:00", "dev", link, "dst", second);
  host.netns.exec("bridge", "link", "set", "dev", link, "flood", "off");
  assert.deepEqual(await host.controller.repair(), []);
  assert.deepEqual([floodList(), await host.controller.drift()], [[second, third], []]);
  const thirdRemotes = host.controller.remotes(network.id).filter(({ vtep }) => vtep === third);
  await host.controller.updateRemotes(thirdRemotes.map(({ id }) => ({ kind: "end", id })));
  await host.controller.idle();
  assert.deepEqual(floodList(), [second]);
}

/** Registers the tests for an overlay with the `lan` option, over an IPv4 or IPv6 underlay. */
export function lanOverlayTest(underlay: FamilyName, extra: Readonly<Record<string, string>> = {}): void {
  test(`an overlay with ${["lan", ...Object.keys(extra)].join(" and ")} over ${underlay} acts as a single L2 segment`, (t) =>
    withOverlay(
      underlay,
      async (fixture) => {
        for (const value of ["1", "0"] as const) {
          for (const { host } of fixture.hosts) setBridgeNetfilter(host, value);
          await t.test(`delivers broadcast and multicast (br_netfilter=${value})`, () =>
            floodsArrive(fixture),
          );
        }
        const [one, two, three] = fixture.hosts;
        for (const { host, sandbox } of [one, two]) await host.agent(sandbox);
        const agent = await three.host.agent(three.sandbox);
        await t.test("a floating IP stays reachable as it moves between sandboxes", () =>
          addressMoves(fixture, agent),
        );
        await t.test("a third host can reach a MAC address that moves between hosts", () =>
          macMoves(fixture, agent),
        );
        // Encrypted networks are tested in an emulator, which is too slow to hit the rate limit.
        if (!(overlayOption.encrypted in extra))
          await t.test("rate-limits flooded frames but not known unicast", () => floodIsLimited(fixture));
        await t.test("floods only to hosts that have an endpoint on the network", () =>
          floodListTracksHosts(fixture, underlay),
        );
      },
      { [overlayOption.lan]: "", ...extra },
    ));
}
