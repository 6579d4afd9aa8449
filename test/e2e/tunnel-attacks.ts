import { macFromIpv4, parseIpv4 } from "../../src/core/index.ts";
import { frame, packet, sendFrom, udp, vxlanPayload } from "../support/packets/index.ts";
import { labeled } from "./attack.ts";
import { type WaitForLabels, withCapture } from "./capture.ts";
import { neighborAddresses, sandboxOf, vni } from "./overlay-fixture.ts";
import type { AttackPath } from "./tunnel-attack-paths.ts";
import type { TunnelFixture } from "./tunnel-fixture.ts";

/** A port with no listener. Raw sockets still capture the packets sent to it. */
export const quietPort = 9;

/** Builds a VXLAN payload for one host's sandbox, spoofed as coming from the other host's sandbox. */
function payloadFor({ underlay }: TunnelFixture, { host, what }: AttackPath): Buffer {
  const [from, to] = [sandboxOf(3 - host), sandboxOf(host)];
  const hop = { from: macFromIpv4(parseIpv4(from.ipv4)), to: macFromIpv4(parseIpv4(to.ipv4)) };
  const route = { source: from[underlay], target: to[underlay] };
  return vxlanPayload(vni, frame(hop, packet(route, udp(quietPort, quietPort, labeled(what)))));
}

/** Sends a spoofed frame over each path, then runs `work` while capturing in the overlay sandboxes. */
function afterSending<T>(
  fixture: TunnelFixture,
  paths: readonly AttackPath[],
  work: (waitFor: WaitForLabels) => Promise<T>,
) {
  const [one, two] = fixture.hosts;
  return withCapture([one.sandbox.key, two.sandbox.key], async (waitFor) => {
    for (const path of paths) await path.send(payloadFor(fixture, path));
    return work(waitFor);
  });
}

/**
 * Returns the attacks that get a spoofed frame into the overlay. After the attacks, a legitimate packet is
 * sent in each direction to signal when to stop waiting.
 */
export function openPaths(fixture: TunnelFixture, paths: readonly AttackPath[]): Promise<readonly string[]> {
  const [one, two] = fixture.hosts;
  return afterSending(fixture, paths, async (waitFor) => {
    const to = (host: number) => ({ address: sandboxOf(host)[fixture.underlay], port: quietPort });
    sendFrom(one.sandbox.key, to(2), Buffer.from(labeled("there")));
    sendFrom(two.sandbox.key, to(1), Buffer.from(labeled("back")));
    const received = await waitFor("there", "back");
    return paths.map(({ what }) => what).filter((what) => received.has(what));
  });
}

/** Runs the attacks and waits until each has delivered a spoofed frame into the overlay. */
export async function untilOpen(fixture: TunnelFixture, paths: readonly AttackPath[]): Promise<void> {
  await afterSending(fixture, paths, (waitFor) => waitFor(...paths.map(({ what }) => what)));
}

/** Checks that the firewall still allows traffic to `port` on an external host or a sandbox. */
export function untilOthersReached(fixture: TunnelFixture, port: number): Promise<unknown> {
  const { hosts, underlay, neighbor, outsider } = fixture;
  const [one, two] = hosts;
  const legitimate = [
    ["a program to a neighbor", one.host.netns.path, neighborAddresses],
    ["a sandbox to a neighbor", outsider.key, neighborAddresses],
    ["a program to a sandbox", one.host.netns.path, sandboxOf(2)],
    ["a sandbox to a sandbox", one.sandbox.key, sandboxOf(2)],
  ] as const;
  return withCapture([neighbor.path, two.sandbox.key], (waitFor) => {
    for (const [what, netns, to] of legitimate)
      sendFrom(netns, { address: to[underlay], port }, Buffer.from(labeled(what)));
    return waitFor(...legitimate.map(([what]) => what));
  });
}

/** Deletes the given inet tables on all hosts. */
export function deleteTables({ hosts }: TunnelFixture, ...tables: readonly string[]): void {
  for (const { host } of hosts)
    host.netns.exec(
      "nft",
      tables.map((name) => `add table inet ${name}; delete table inet ${name}`).join("; "),
    );
}
