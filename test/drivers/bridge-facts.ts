import type { BridgeFacts } from "../../src/drivers/index.ts";
import { parentFacts } from "./parent/parent-facts.ts";

/** The facts of a host that forwards nothing yet. */
export const plainHost: BridgeFacts = {
  linkKind: () => undefined,
  forwardedBefore: () => false,
  forwardingLinks: () => [],
  forcedLinks: () => [],
  bridgesInUse: () => [],
  uplinkBridges: () => [],
  underlayPorts: () => [],
  smallLinks: () => [],
  routersOn: () => [],
  hostSubnets: () => [],
  linksWithAdvertisedRoute: () => [],
  ipv6Available: () => true,
  parents: parentFacts({}),
};
