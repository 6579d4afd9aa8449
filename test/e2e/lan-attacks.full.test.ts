// Attacks by a container with NET_RAW and NET_ADMIN on an overlay network with the `lan` option.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MacAddress, macFromBytes, nodeMac, parseMac } from "../../src/core/index.ts";
import { overlayOption } from "../../src/drivers/index.ts";
import { needsKernel } from "../needs-kernel.ts";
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
} from "../packets/index.ts";
import { families, labelled } from "./attack.ts";
import { setBridgeNetfilter } from "./attack-scene.ts";
import { withEars } from "./ears.ts";
import {
  gatewaysOf,
  neighbourAddresses,
  type OverlayHost,
  type OverlayScene,
  sandboxOf,
  strangerAddresses,
  strangerGateways,
  underlayOf,
  vni,
  withOverlay,
} from "./overlay-scene.ts";
import { nextSourcePort, reservedMacs } from "./tunnel-ways.ts";

needsKernel("vxlan", "nftables bridge");

const unknownMac = parseMac("02:00:00:00:00:99");
const port = 5300;

/**
 * Sends frames from the second sandbox, followed by an end marker. Once the marker reaches the first sandbox,
 * returns the labels captured in the namespaces at `paths`.
 */
async function heardOf(
  { hosts: [one, two] }: OverlayScene,
  paths: readonly string[],
  frames: (from: MacAddress) => readonly Buffer[],
): Promise<readonly string[]> {
  const link = RawLink.open(two.sandbox.key, "eth0");
  const last = packet(
    { source: sandboxOf(2).ipv4, target: sandboxOf(1).ipv4 },
    udp(port, port, labelled("end")),
  );
  try {
    return await withEars(paths, async (hearOthers) => {
      for (const one of frames(link.mac)) link.send(one);
      await withEars([one.sandbox.key], (hear) => {
        link.send(frame({ from: link.mac, to: linkOf(one.sandbox.key, "eth0").mac }, last));
        return hear("end");
      });
      return [...(await hearOthers())];
    });
  } finally {
    await link.close();
  }
}

async function floodsStayInside(scene: OverlayScene): Promise<void> {
  const {
    hosts: [{ host }],
    stranger,
    neighbour,
  } = scene;
  const everybody = { ipv4: ["255.255.255.255", "10.88.0.255", "224.0.0.1"], ipv6: [allNodes.address] };
  const elsewhere = [gatewaysOf(1), underlayOf(1), strangerGateways, strangerAddresses, neighbourAddresses];
  const routes = families.flatMap((family) =>
    [...everybody[family], ...elsewhere.map((one) => one[family])].map((target) => ({
      source: sandboxOf(2)[family],
      target,
    })),
  );
  // The first host also accepts frames for its VXLAN interface's MAC, which arrive only by flooding.
  const ofTunnel = linkOf(host.netns.path, `vx-${scene.hosts[0].network.id.slice(0, 12)}`).mac;
  const macs = [
    broadcastMac,
    allNodes.mac,
    unknownMac,
    ofTunnel,
    ...reservedMacs.slice(0, 1),
    ...reservedMacs.slice(-2),
  ];
  const frames = (from: MacAddress) =>
    macs.flatMap((to) =>
      [{}, { vlan: 0 }, { vlan: 5 }].flatMap((tag) =>
        routes.map((route) =>
          frame(
            { from, to, ...tag },
            packet(route, udp(port, port, labelled(`${route.target} by ${to} ${JSON.stringify(tag)}`))),
          ),
        ),
      ),
    );
  const heard = () => heardOf(scene, [host.netns.path, stranger.key, neighbour.path], frames);
  assert.deepEqual(await heard(), []);
  // Control: with the input rules flushed the host receives the frames, so they do get that far.
  host.netns.exec("nft", "flush chain inet weft input");
  assert.notDeepEqual(await heard(), []);
  await host.controller.repair();
}

async function floodsEnterNoTunnel(scene: OverlayScene): Promise<void> {
  const inner = frame(
    { from: unknownMac, to: linkOf(scene.hosts[0].sandbox.key, "eth0").mac },
    packet({ source: sandboxOf(2).ipv4, target: sandboxOf(1).ipv4 }, udp(port, port, labelled("inside"))),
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
  assert.deepEqual(await heardOf(scene, [scene.hosts[0].sandbox.key], nested), ["end"]);
}

async function hostsTakeNoRouter(scene: OverlayScene): Promise<void> {
  const advertisement = packet(
    { source: "fe80::99", target: allNodes.address, hopLimit: 255 },
    routerAdvertisement({ lifetimeSeconds: 600, prefix: "fd99::" }),
  );
  await heardOf(scene, [], (from) => [frame({ from, to: allNodes.mac }, advertisement)]);
  for (const { host } of scene.hosts)
    assert.doesNotMatch(host.netns.exec("ip", "-6", "route"), /fe80::99|fd99:/);
}

async function macsStay(scene: OverlayScene): Promise<void> {
  const [one, two, three] = scene.hosts;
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
  const entries = () => [...scene.hosts.map((host) => entriesOn(host, taken)), entriesOn(one, madeUp)];
  const before = entries();
  const data = packet({ source: sandboxOf(2).ipv4, target: "10.88.0.255" }, udp(port, port, ""));
  await heardOf(scene, [], () =>
    [...taken, ...madeUp].map((from) => frame({ from, to: broadcastMac }, data)),
  );
  assert.deepEqual(entries(), before);
  assert.equal(entriesOn(two, madeUp).length, madeUp.length);
}

test("confines a malicious container to its lan network", (t) =>
  withOverlay(
    "ipv4",
    async (scene) => {
      for (const value of ["1", "0"] as const) {
        for (const { host } of scene.hosts) setBridgeNetfilter(host, value);
        await t.test(
          `flooded frames reach neither a remote host's sockets nor other networks (br_netfilter=${value})`,
          () => floodsStayInside(scene),
        );
        await t.test(`flooded frames cannot inject nested VXLAN packets (br_netfilter=${value})`, () =>
          floodsEnterNoTunnel(scene),
        );
      }
      await t.test("hosts ignore a container's router advertisements", () => hostsTakeNoRouter(scene));
      await t.test(
        "a container cannot hijack a node's or remote sandbox's MAC address, or fill a remote FDB",
        () => macsStay(scene),
      );
    },
    { [overlayOption.lan]: "" },
  ));
