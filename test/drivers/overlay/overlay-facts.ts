import {
  addToAddress,
  interfaceAddress,
  lastAddress,
  lengthOf,
  parseAddress,
} from "../../../src/core/index.ts";
import type { OverlayFacts, OverlayNode } from "../../../src/drivers/index.ts";

/** Returns the facts of a node whose own address in each subnet is the number-th from the end. */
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
    hearOf: async () => {},
    wireguard: () => undefined,
    whyAbsent: () => undefined,
    leaveNetwork: () => {},
    joinNetwork: async ({ pools }) =>
      pools.map(({ pool }) =>
        interfaceAddress(addToAddress(lastAddress(pool), -1 - node.number), lengthOf(pool)),
      ),
  };
}
