import { hostNetns, type NetnsRef } from "../../../linux/kernel/index.ts";
import type { Wanted } from "../../../linux/reconciler/index.ts";
import type { EndpointRecord } from "../records/records.ts";

/**
 * Returns the host-side name of the link handed over to a container engine. Plugins name their own links.
 * Otherwise the name is `weft` plus 11 characters of the endpoint ID, 15 bytes in total.
 */
export function handedOverLink({ id, join }: EndpointRecord): string {
  return join?.result?.link ?? `weft${id.slice(0, 11)}`;
}

/**
 * Returns the desired state for an interface that a container engine configures. weft only manages the link
 * and its attachment to the network, plus address announcements once the interface is up in `netns`. `planAt`
 * returns the driver's objects for a given namespace and interface name.
 */
export function handoverPlan(
  endpoint: EndpointRecord,
  netns: NetnsRef,
  planAt: (netns: NetnsRef, ifname: string) => readonly Wanted[],
): readonly Wanted[] {
  const name = handedOverLink(endpoint);
  const ifname = endpoint.join?.ifname ?? "";
  const onHost = planAt(hostNetns, name).flatMap((wanted): Wanted[] => {
    const { object } = wanted;
    if (object.kind !== "link") return "link" in object && object.link === name ? [] : [wanted];
    const { spec } = object;
    if (spec.type === "moved") return []; // a plugin's link is already on the host
    // Hand over only this endpoint's link, not shared links such as an overlay's bridge.
    const isOwn = (spec.type === "veth" ? spec.peer.name : object.name) === name;
    const movedPeer = spec.type === "veth" && ifname !== "" ? { netns, name: ifname } : undefined;
    return [isOwn ? { ...wanted, object: { ...object, handedOver: true, movedPeer } } : wanted];
  });
  if (ifname === "") return onHost;
  const effects = planAt(netns, ifname).flatMap(({ effects = [] }) => effects);
  return [...onHost, { object: { kind: "link", netns, name: ifname, spec: { type: "adopted" } }, effects }];
}
