import type { Wanted } from "../../reconciler/index.ts";
import { element, hostTable } from "./table.ts";

/** Returns the objects by which packets of weft's networks to these bridges pass the catch-alls of other firewalls. */
export function planUplinkBridges(bridges: readonly string[]): readonly Wanted[] {
  // The table may be missing: an overlay network wants it only while it has an endpoint on this host.
  return [hostTable, ...bridges.map((bridge) => element("uplinks", [bridge]))].map((object) => ({ object }));
}

/** Returns the objects that close the unpublished ports on bridges of Docker that Docker itself has left open. */
export function planDockerBridges(bridges: readonly string[]): readonly Wanted[] {
  return [hostTable, ...bridges.map((bridge) => element("dockers", [bridge]))].map((object) => ({ object }));
}
