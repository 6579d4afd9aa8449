import { defineFindings, type Finding } from "../../api/index.ts";
import type { HostFacts } from "../../linux/facts/index.ts";
import type { Controller } from "../../network/cnm/index.ts";
import {
  droppedFloods,
  floodLimit,
  floodTtlMinutes,
  hostLinkName,
  tunnelName,
} from "../../network/drivers/index.ts";

const finding = defineFindings({
  "floods/from-host": (a: { frames: number }) => [
    "warning",
    droppedText(a.frames, "this host"),
    "look for a host process that is flooding the network, or a container that triggers host replies to a MAC address not assigned by weft",
  ],
  "floods/from-container": (a: { frames: number; container: string }) => [
    "warning",
    droppedText(a.frames, a.container),
    `keep broadcast, multicast and unknown unicast traffic within ${floodLimit.frames} frames and ${floodLimit.bytes / 1e6} MB per second, or use a macvlan network`,
  ],
});

const droppedText = (frames: number, name: string) =>
  `${frames} frames from ${name} were dropped before reaching other nodes, most recently within the last ${floodTtlMinutes} minutes`;

/** Reports when a container or this host has exceeded the flood rate limit on a `lan` network. */
export function floodFindings(
  facts: Pick<HostFacts, "elementsInSet">,
  controller: Pick<Controller, "networks">,
): readonly Finding[] {
  const dropped = new Map(
    facts.elementsInSet(droppedFloods).map(({ key: [port], packets }) => [port, packets]),
  );
  if (dropped.size === 0) return [];
  return controller.networks().flatMap((network) => {
    const senders = [
      ...network.endpoints().map(({ id, name }) => ({ name, port: hostLinkName(id) })),
      { name: undefined, port: tunnelName(network.id) },
    ];
    return senders.flatMap(({ name, port }): Finding[] => {
      const frames = dropped.get(port);
      if (frames === undefined) return [];
      if (name === undefined) return [finding("floods/from-host", network.name, { frames })];
      return [finding("floods/from-container", network.name, { frames, container: name })];
    });
  });
}
