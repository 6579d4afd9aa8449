import type { Finding } from "../../api/index.ts";
import type { Controller } from "../../cnm/index.ts";
import { droppedFloods, floodLimit, floodMemoryMinutes, hostLinkName } from "../../drivers/index.ts";
import type { HostFacts } from "../../facts/index.ts";

/** Reports the containers whose broadcasts and multicasts did not all reach the other nodes of a `lan` network. */
export function floodFindings(
  facts: Pick<HostFacts, "elementsBeside">,
  controller: Pick<Controller, "networks">,
): readonly Finding[] {
  const dropped = new Map(
    facts.elementsBeside(droppedFloods).map(({ key: [port], packets }) => [port, packets]),
  );
  if (dropped.size === 0) return [];
  return controller.networks().flatMap((network) =>
    network.endpoints().flatMap(({ id, name }): Finding[] => {
      const frames = dropped.get(hostLinkName(id));
      if (frames === undefined) return [];
      return [
        {
          Check: `floods on ${network.name}`,
          Level: "warning",
          Found: `${frames} frames of ${name} did not reach the other nodes, the last one within ${floodMemoryMinutes} minutes`,
          Advice: `send at most ${floodLimit.frames} frames and ${floodLimit.bytes / 1e6} MB a second to broadcast, multicast and unknown MAC addresses, or use a macvlan network`,
        },
      ];
    }),
  );
}
