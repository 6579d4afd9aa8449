import { macFromIpv4, parseIpv4 } from "../../src/core/index.ts";
import { frame, packet, sendFrom, udp, vxlanPayload } from "../packets/index.ts";
import { labelled } from "./attack.ts";
import { type Hear, withEars } from "./ears.ts";
import { neighbourAddresses, sandboxOf, vni } from "./overlay-scene.ts";
import type { TunnelScene } from "./tunnel-scene.ts";
import type { Way } from "./tunnel-ways.ts";

/** A port with no listener. Raw sockets still capture the packets sent to it. */
export const quietPort = 9;

/** Builds a VXLAN payload for one host's sandbox, spoofed as coming from the other host's sandbox. */
function payloadFor({ underlay }: TunnelScene, { host, what }: Way): Buffer {
  const [from, to] = [sandboxOf(3 - host), sandboxOf(host)];
  const hop = { from: macFromIpv4(parseIpv4(from.ipv4)), to: macFromIpv4(parseIpv4(to.ipv4)) };
  const route = { source: from[underlay], target: to[underlay] };
  return vxlanPayload(vni, frame(hop, packet(route, udp(quietPort, quietPort, labelled(what)))));
}

/** Sends a spoofed frame over each path, then runs `work` while capturing in the overlay sandboxes. */
function afterSending<T>(scene: TunnelScene, ways: readonly Way[], work: (hear: Hear) => Promise<T>) {
  const [one, two] = scene.hosts;
  return withEars([one.sandbox.key, two.sandbox.key], async (hear) => {
    for (const way of ways) await way.send(payloadFor(scene, way));
    return work(hear);
  });
}

/**
 * Returns the paths over which a spoofed frame enters the overlay. Control packets are sent afterward in both
 * directions and must arrive.
 */
export function openAmong(scene: TunnelScene, ways: readonly Way[]): Promise<readonly string[]> {
  const [one, two] = scene.hosts;
  return afterSending(scene, ways, async (hear) => {
    const to = (host: number) => ({ address: sandboxOf(host)[scene.underlay], port: quietPort });
    sendFrom(one.sandbox.key, to(2), Buffer.from(labelled("there")));
    sendFrom(two.sandbox.key, to(1), Buffer.from(labelled("back")));
    const heard = await hear("there", "back");
    return ways.map(({ what }) => what).filter((what) => heard.has(what));
  });
}

/** Waits until a spoofed frame has entered the overlay over every path. */
export async function untilOpen(scene: TunnelScene, ways: readonly Way[]): Promise<void> {
  await afterSending(scene, ways, (hear) => hear(...ways.map(({ what }) => what)));
}

/** Checks that hosts and sandboxes can still reach `port` on a non-node host and a remote sandbox. */
export function untilOthersReached(scene: TunnelScene, port: number): Promise<unknown> {
  const { hosts, underlay, neighbour, stranger } = scene;
  const [one, two] = hosts;
  const honest = [
    ["a program to a neighbour", one.host.netns.path, neighbourAddresses],
    ["a sandbox to a neighbour", stranger.key, neighbourAddresses],
    ["a program to a sandbox", one.host.netns.path, sandboxOf(2)],
    ["a sandbox to a sandbox", one.sandbox.key, sandboxOf(2)],
  ] as const;
  return withEars([neighbour.path, two.sandbox.key], (hear) => {
    for (const [what, netns, to] of honest)
      sendFrom(netns, { address: to[underlay], port }, Buffer.from(labelled(what)));
    return hear(...honest.map(([what]) => what));
  });
}

/** Deletes the given inet tables on all hosts. */
export function deleteTables({ hosts }: TunnelScene, ...tables: readonly string[]): void {
  for (const { host } of hosts)
    host.netns.exec(
      "nft",
      tables.map((name) => `add table inet ${name}; delete table inet ${name}`).join("; "),
    );
}
