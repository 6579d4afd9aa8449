import type { TestNetns } from "../support/netns-fixture.ts";
import {
  allNodes,
  frame,
  onLinkHopLimit,
  packet,
  RawLink,
  type RouterAdvert,
  routerAdvertisement,
} from "../support/packets/index.ts";
import { linkLocalOf } from "./sandbox-addresses.ts";

/** Advertises `netns` as a default router on interface `name`, with a 30-minute lifetime. */
export function advertiseRouter(
  netns: TestNetns,
  name: string,
  more: Omit<RouterAdvert, "lifetimeSeconds"> = {},
): void {
  const source = linkLocalOf(netns, name);
  const link = RawLink.open(netns.path, name);
  try {
    const route = { source, target: allNodes.address, hopLimit: onLinkHopLimit };
    const message = routerAdvertisement({ lifetimeSeconds: 1800, ...more });
    link.send(frame({ from: link.mac, to: allNodes.mac }, packet(route, message)));
  } finally {
    void link.close();
  }
}
