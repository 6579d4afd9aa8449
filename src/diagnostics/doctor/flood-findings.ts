import { checkOf, type Finding } from "../../api/index.ts";
import type { HostFacts } from "../../linux/facts/index.ts";
import type { Controller } from "../../network/cnm/index.ts";
import {
  droppedFloods,
  floodLimit,
  floodTtlMinutes,
  hostLinkName,
  tunnelName,
} from "../../network/drivers/index.ts";

const containerAdvice = `keep broadcast, multicast and unknown unicast traffic within ${floodLimit.frames} frames and ${floodLimit.bytes / 1e6} MB per second, or use a macvlan network`;
const hostAdvice =
  "look for a host process that is flooding the network, or a container that triggers host replies to a MAC address not assigned by weft";

/** Reports containers, and this host, that exceeded the flood rate limit on a `lan` network. */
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
      ...network
        .endpoints()
        .map(({ id, name }) => ({ name, port: hostLinkName(id), advice: containerAdvice })),
      { name: "this host", port: tunnelName(network.id), advice: hostAdvice },
    ];
    return senders.flatMap(({ name, port, advice }): Finding[] => {
      const frames = dropped.get(port);
      if (frames === undefined) return [];
      return [
        {
          ...checkOf("floods", network.name),
          Level: "warning",
          Found: `${frames} frames from ${name} were dropped before reaching other nodes, most recently within the last ${floodTtlMinutes} minutes`,
          Advice: advice,
        },
      ];
    });
  });
}
