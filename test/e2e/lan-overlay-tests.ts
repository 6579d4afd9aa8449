import assert from "node:assert/strict";
import { test } from "node:test";
import { overlayOption } from "../../src/drivers/index.ts";
import { floodFindings } from "../../src/explain/doctor/flood-findings.ts";
import { LinuxFacts } from "../../src/facts/index.ts";
import { broadcastMac, frame, packet, RawLink, sendFrom, udp } from "../packets/index.ts";
import { runProgram } from "../peers/programs.ts";
import type { Agent } from "./agent.ts";
import { type FamilyName, families, labelled, labelsIn } from "./attack.ts";
import { setBridgeNetfilter } from "./attack-scene.ts";
import { withEars } from "./ears.ts";
import { type OverlayHost, type OverlayScene, sandboxOf, underlayOf, withOverlay } from "./overlay-scene.ts";
import { until } from "./until.ts";

const port = 5300;
const floating = { ipv4: "10.88.0.99", ipv6: "fd88::99" } as const;
const ip = ({ sandbox }: OverlayHost, line: string) => runProgram(sandbox.key, "ip", line.split(" "));

async function floodsArrive({ hosts: [one, ...others] }: OverlayScene): Promise<void> {
  const addresses = ["10.88.0.255", "255.255.255.255", "224.0.0.1", "ff02::1"];
  for (const other of others)
    await withEars([other.sandbox.key], async (hear) => {
      for (const address of addresses) {
        const source = sandboxOf(1)[address.includes(":") ? "ipv6" : "ipv4"];
        sendFrom(one.sandbox.key, { address, port, source, link: "eth0" }, Buffer.from(labelled(address)));
      }
      await hear(...addresses);
    });
}

async function addressMoves({ hosts: [one, two, three] }: OverlayScene, agent: Agent): Promise<void> {
  for (const holder of [one, two]) {
    await ip(holder, `address add ${floating.ipv4}/24 dev eth0`);
    await ip(holder, `address add ${floating.ipv6}/64 dev eth0 nodad`);
    await ip(three, "neighbour flush dev eth0");
    for (const family of families) assert.equal(await agent.reach(floating[family]), sandboxOf(3)[family]);
    await ip(holder, `address del ${floating.ipv4}/24 dev eth0`);
    await ip(holder, `address del ${floating.ipv6}/64 dev eth0`);
  }
}

async function macMoves({ hosts: [one, two, three] }: OverlayScene, agent: Agent): Promise<void> {
  const mac = "00:00:5e:00:01:33"; // VRRP (RFC 9568 §7.3)
  for (const family of families)
    await ip(three, `neighbour replace ${floating[family]} dev eth0 lladdr ${mac}`);
  for (const holder of [one, two]) {
    await ip(holder, `link add vrrp link eth0 address ${mac} up type macvlan`);
    await ip(holder, `address add ${floating.ipv4}/32 dev vrrp`);
    await ip(holder, `address add ${floating.ipv6}/128 dev vrrp nodad`);
    for (const family of families) assert.equal(await agent.reach(floating[family]), sandboxOf(3)[family]);
    await ip(holder, "link del vrrp");
  }
}

/** Sends `count` frames from the first sandbox and returns how many the second one receives. */
async function arrivingOf({ hosts: [one, two] }: OverlayScene, count: number, to?: string): Promise<number> {
  const [sender, receiver] = [RawLink.open(one.sandbox.key, "eth0"), RawLink.open(two.sandbox.key, "eth0")];
  const route = { source: sandboxOf(1).ipv4, target: "10.88.0.98" };
  const frameOf = (mac: string, label: string) =>
    frame(
      { from: sender.mac, to: mac as typeof sender.mac },
      packet(route, udp(port, port, labelled(label))),
    ); // callers pass valid MACs
  try {
    const flood = frameOf(to ?? receiver.mac, "flood");
    for (let sent = 0; sent < count; sent++) sender.send(flood);
    sender.send(frameOf(receiver.mac, "end"));
    const labels: string[] = [];
    await until("the last frame has arrived", () => {
      for (const one of receiver.heard()) labels.push(...labelsIn([one]));
      return labels.includes("end");
    });
    return labels.filter((label) => label === "flood").length;
  } finally {
    await Promise.all([sender.close(), receiver.close()]);
  }
}

async function floodIsLimited(scene: OverlayScene): Promise<void> {
  const [{ host }] = scene.hosts;
  const facts = new LinuxFacts(host.netns.path);
  try {
    assert.equal(await arrivingOf(scene, 3000), 3000);
    assert.deepEqual(floodFindings(facts, host.controller), []);
    for (const to of [broadcastMac, "02:00:00:00:00:99"])
      await until(`frames to ${to} are dropped`, async () => (await arrivingOf(scene, 3000, to)) < 3000);
    assert.match(floodFindings(facts, host.controller)[0]?.Found ?? "", /^\d+ frames of box did not reach/);
  } finally {
    facts.close();
  }
}

async function copiesFollowHosts({ hosts: [{ host, network }] }: OverlayScene, underlay: FamilyName) {
  const link = `vx-${network.id.slice(0, 12)}`;
  const copies = () =>
    Array.from(
      host.netns.exec("bridge", "fdb", "show", "dev", link).matchAll(/^00:00:00:00:00:00 dst (\S+)/gm),
      ([, to]) => to,
    ).sort();
  const [second, third] = [underlayOf(2)[underlay], underlayOf(3)[underlay]];
  assert.deepEqual(copies(), [second, third]);
  host.netns.exec("bridge", "fdb", "del", "00:00:00:00:00:00", "dev", link, "dst", second);
  host.netns.exec("bridge", "link", "set", "dev", link, "flood", "off");
  assert.deepEqual(await host.controller.repair(), []);
  assert.deepEqual([copies(), await host.controller.drift()], [[second, third], []]);
  const ofThird = host.controller.remotes(network.id).filter(({ vtep }) => vtep === third);
  await host.controller.hear(ofThird.map(({ id }) => ({ news: "end", id })));
  await host.controller.idle();
  assert.deepEqual(copies(), [second]);
}

/** Registers the tests for a `lan` overlay on the given underlay family, with extra options `more`. */
export function lanOverlayTest(underlay: FamilyName, more: Readonly<Record<string, string>> = {}): void {
  test(`an overlay with ${["lan", ...Object.keys(more)].join(" and ")} over ${underlay} acts as a single L2 segment`, (t) =>
    withOverlay(
      underlay,
      async (scene) => {
        for (const value of ["1", "0"] as const) {
          for (const { host } of scene.hosts) setBridgeNetfilter(host, value);
          await t.test(`delivers broadcast and multicast (br_netfilter=${value})`, () => floodsArrive(scene));
        }
        const [one, two, three] = scene.hosts;
        for (const { host, sandbox } of [one, two]) await host.agent(sandbox);
        const agent = await three.host.agent(three.sandbox);
        await t.test("a floating IP stays reachable as it moves between sandboxes", () =>
          addressMoves(scene, agent),
        );
        await t.test("a third host can reach a MAC address that moves between hosts", () =>
          macMoves(scene, agent),
        );
        // Encrypted networks are tested in an emulator, which is too slow to hit the rate limit.
        if (!(overlayOption.encrypted in more))
          await t.test("rate-limits flooded frames but not known unicast", () => floodIsLimited(scene));
        await t.test("floods only to hosts that have an endpoint on the network", () =>
          copiesFollowHosts(scene, underlay),
        );
      },
      { [overlayOption.lan]: "", ...more },
    ));
}
