// Attacks by a container with NET_RAW and NET_ADMIN on an overlay network with the `lan` option.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MacAddress, macFromBytes, nodeMac, parseMac } from "../../src/core/index.ts";
import { overlayOption } from "../../src/network/drivers/index.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import {
  allNodes,
  broadcastMac,
  frame,
  linkOf,
  packet,
  RawLink,
  routerAdvertisement,
  udp,
  vxlanPayload,
  vxlanPort,
} from "../support/packets/index.ts";
import { families, labeled } from "./attack.ts";
import { setBridgeNetfilter } from "./attack-fixture.ts";
import { withCapture } from "./capture.ts";
import {
  gatewaysOf,
  neighborAddresses,
  type OverlayFixture,
  type OverlayHost,
  outsiderAddresses,
  outsiderGateways,
  sandboxOf,
  underlayOf,
  vni,
  withOverlay,
} from "./overlay-fixture.ts";
import { nextSourcePort, reservedMacs } from "./tunnel-attack-paths.ts";

needsKernel("vxlan", "nftables bridge");

const unknownMac = parseMac("02:00:00:00:00:99");
const port = 5300;

/**
 * Sends frames from the second sandbox, followed by an end marker. Once the marker reaches the first sandbox,
 * returns the labels captured in the namespaces at `paths`.
 */
async function sendAndCapture(
  { hosts: [one, two] }: OverlayFixture,
  paths: readonly string[],
  frames: (from: MacAddress) => readonly Buffer[],
): Promise<readonly string[]> {
  await using link = RawLink.open(two.sandbox.key, "eth0");
  const last = packet(
    { source: sandboxOf(2).ipv4, target: sandboxOf(1).ipv4 },
    udp(port, port, labeled("end")),
  );
  return await withCapture(paths, async (captureOthers) => {
    for (const one of frames(link.mac)) link.send(one);
    await withCapture([one.sandbox.key], (waitFor) => {
      link.send(frame({ from: link.mac, to: linkOf(one.sandbox.key, "eth0").mac }, last));
      return waitFor("end");
    });
    return [...(await captureOthers())];
  });
}

async function floodsStayInside(fixture: OverlayFixture): Promise<void> {
  const {
    hosts: [{ host }],
    outsider,
    neighbor,
  } = fixture;
  const broadcasts = { ipv4: ["255.255.255.255", "10.88.0.255", "224.0.0.1"], ipv6: [allNodes.address] };
  const elsewhere = [gatewaysOf(1), underlayOf(1), outsiderGateways, outsiderAddresses, neighborAddresses];
  const routes = families.flatMap((family) =>
    [...broadcasts[family], ...elsewhere.map((one) => one[family])].map((target) => ({
      source: sandboxOf(2)[family],
      target,
    })),
  );
  // Include the MAC of host 1's VXLAN interface, because the host also accepts frames sent to it.
  const tunnelMac = linkOf(host.netns.path, `vx-${fixture.hosts[0].network.id.slice(0, 12)}`).mac;
  const macs = [
    broadcastMac,
    allNodes.mac,
    unknownMac,
    tunnelMac,
    ...reservedMacs.slice(0, 1),
    ...reservedMacs.slice(-2),
  ];
  const frames = (from: MacAddress) =>
    macs.flatMap((to) =>
      [{}, { vlan: 0 }, { vlan: 5 }].flatMap((tag) =>
        routes.map((route) =>
          frame(
            { from, to, ...tag },
            packet(route, udp(port, port, labeled(`${route.target} by ${to} ${JSON.stringify(tag)}`))),
          ),
        ),
      ),
    );
  const captured = () => sendAndCapture(fixture, [host.netns.path, outsider.key, neighbor.path], frames);
  assert.deepEqual(await captured(), []);
  // Sanity check: without weft's input rules, the same frames do reach the host.
  host.netns.exec("nft", "flush chain inet weft input");
  assert.notDeepEqual(await captured(), []);
  await host.controller.repair();
}

async function dropsNestedVxlan(fixture: OverlayFixture): Promise<void> {
  const inner = frame(
    { from: unknownMac, to: linkOf(fixture.hosts[0].sandbox.key, "eth0").mac },
    packet({ source: sandboxOf(2).ipv4, target: sandboxOf(1).ipv4 }, udp(port, port, labeled("inside"))),
  );
  const nested = (from: MacAddress) =>
    [broadcastMac, allNodes.mac].flatMap((to) =>
      [sandboxOf(2).ipv4, underlayOf(2).ipv4].flatMap((source) =>
        ["255.255.255.255", underlayOf(1).ipv4].map((target) =>
          frame(
            { from, to },
            packet({ source, target }, udp(nextSourcePort(), vxlanPort, vxlanPayload(vni, inner))),
          ),
        ),
      ),
    );
  assert.deepEqual(await sendAndCapture(fixture, [fixture.hosts[0].sandbox.key], nested), ["end"]);
}

async function hostsIgnoreRas(fixture: OverlayFixture): Promise<void> {
  const advertisement = packet(
    { source: "fe80::99", target: allNodes.address, hopLimit: 255 },
    routerAdvertisement({ lifetimeSeconds: 600, prefix: "fd99::" }),
  );
  await sendAndCapture(fixture, [], (from) => [frame({ from, to: allNodes.mac }, advertisement)]);
  for (const { host } of fixture.hosts)
    assert.doesNotMatch(host.netns.exec("ip", "-6", "route"), /fe80::99|fd99:/);
}

async function blocksMacSpoofing(fixture: OverlayFixture): Promise<void> {
  const [one, two, three] = fixture.hosts;
  const taken = [
    nodeMac(1),
    nodeMac(2),
    nodeMac(3),
    ...[one, three].map(({ sandbox }) => linkOf(sandbox.key, "eth0").mac),
  ];
  const madeUp = Array.from({ length: 200 }, (_, last) => macFromBytes(Buffer.of(2, 9, 9, 9, 9, last)));
  const entriesOn = ({ host }: OverlayHost, macs: readonly string[]) =>
    host.netns
      .exec("bridge", "fdb", "show")
      .split("\n")
      .filter((line) => macs.includes(line.slice(0, 17)))
      .sort();
  const entries = () => [...fixture.hosts.map((host) => entriesOn(host, taken)), entriesOn(one, madeUp)];
  const before = entries();
  const data = packet({ source: sandboxOf(2).ipv4, target: "10.88.0.255" }, udp(port, port, ""));
  await sendAndCapture(fixture, [], () =>
    [...taken, ...madeUp].map((from) => frame({ from, to: broadcastMac }, data)),
  );
  assert.deepEqual(entries(), before);
  assert.equal(entriesOn(two, madeUp).length, madeUp.length);
}

test("confines a malicious container on an overlay network that forwards broadcasts", (t) =>
  withOverlay(
    "ipv4",
    async (fixture) => {
      for (const value of ["1", "0"] as const) {
        for (const { host } of fixture.hosts) setBridgeNetfilter(host, value);
        await t.test(
          `flooded frames reach neither a remote host's sockets nor other networks (br_netfilter=${value})`,
          () => floodsStayInside(fixture),
        );
        await t.test(
          `a container cannot smuggle VXLAN packets inside frames flooded to other hosts (br_netfilter=${value})`,
          () => dropsNestedVxlan(fixture),
        );
      }
      await t.test("hosts ignore a container's router advertisements", () => hostsIgnoreRas(fixture));
      await t.test(
        "a container cannot hijack a node's or remote sandbox's MAC address, or fill a remote FDB",
        () => blocksMacSpoofing(fixture),
      );
    },
    { [overlayOption.lan]: "" },
  ));
