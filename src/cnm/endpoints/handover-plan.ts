import { hostNetns, type NetnsRef } from "../../kernel/index.ts";
import type { Wanted } from "../../reconciler/index.ts";
import type { EndpointRecord } from "../records/records.ts";

/**
 * Returns the name on the host of the link that weft hands to an engine. A plugin names its own link. Otherwise it is `weft` and 11
 * digits of the endpoint's id, 15 bytes in all.
 */
export function handedOverLink({ id, join }: EndpointRecord): string {
  return join?.answer?.link ?? `weft${id.slice(0, 11)}`;
}

/**
 * Returns weft's share of an endpoint's interface after a handover: the link and its way into the network. Once the interface is up in
 * the sandbox `netns`, the plan also has the driver's announcements. `planAt` returns the driver's plan for an interface at some place.
 */
export function handoverPlan(
  endpoint: EndpointRecord,
  netns: NetnsRef,
  planAt: (netns: NetnsRef, ifname: string) => readonly Wanted[],
): readonly Wanted[] {
  const name = handedOverLink(endpoint);
  const onHost = planAt(hostNetns, name).flatMap((wanted): Wanted[] => {
    const { object } = wanted;
    if (object.kind !== "link") return "link" in object && object.link === name ? [] : [wanted];
    const { spec } = object;
    if (spec.type === "moved") return []; // a plugin's link is on the host already
    // The plan also has links that all endpoints share, such as an overlay's bridge.
    const isOwn = (spec.type === "veth" ? spec.peer.name : object.name) === name;
    return [isOwn ? { ...wanted, object: { ...object, handedOver: true } } : wanted];
  });
  const ifname = endpoint.join?.ifname ?? "";
  if (ifname === "") return onHost;
  const effects = planAt(netns, ifname).flatMap(({ effects = [] }) => effects);
  return [...onHost, { object: { kind: "link", netns, name: ifname, spec: { type: "adopted" } }, effects }];
}
