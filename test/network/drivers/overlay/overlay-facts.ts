import {
  addToAddress,
  interfaceAddress,
  lastAddress,
  lengthOf,
  parseAddress,
} from "../../../../src/core/index.ts";
import type { OverlayFacts, OverlayNode } from "../../../../src/network/drivers/index.ts";

/** Returns overlay facts for a test node. Node N takes the Nth address from the end of each subnet. */
export function overlayFacts(more: Partial<OverlayNode> = {}): OverlayFacts {
  const node: OverlayNode = {
    vtep: parseAddress("192.0.2.1"),
    port: 4789,
    number: 1,
    mtu: 1500,
    ...more,
  };
  return {
    node: () => node,
    tunnelEnds: () => undefined,
    encryption: () => undefined,
    subscribe: async () => {},
    wireguard: () => undefined,
    whyAbsent: () => undefined,
    leaveNetwork: () => {},
    joinNetwork: async ({ pools }) =>
      pools.map(({ pool }) =>
        interfaceAddress(addToAddress(lastAddress(pool), -1 - node.number), lengthOf(pool)),
      ),
  };
}
