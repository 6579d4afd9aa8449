import { z } from "zod";
import type { Family } from "../../core/index.ts";
import { hostNetns, type KernelObject } from "../../kernel/index.ts";
import { arrayOf, recordOf } from "../../store/index.ts";
import type { DriverNetwork } from "../contract.ts";
import { element, protocolOf } from "./table.ts";

/** How the host forwarded packets before weft turned forwarding on. It is kept in the records of networks. */
export const ForwardingAnswer = recordOf({
  forwardedBefore: recordOf({ 4: z.boolean(), 6: z.boolean() }),
  /** The links whose `forwarding` was on, and `default` if it was on for new links. Absent for none. */
  forwardingLinks: recordOf({ 4: arrayOf(z.string()), 6: arrayOf(z.string()) }).optional(),
  /** The links whose `force_forwarding` was on (Linux 6.17). Absent for none. */
  forcedLinks: arrayOf(z.string()).optional(),
  /** The links that had an IPv6 default route from a router advertisement. */
  advertisedLinks: arrayOf(z.string()),
  /**
   * Bridges that were in use when weft made the host forward. The host's own way out may be a port of such a bridge, so
   * weft does not forward for them. A bridge that comes later belongs to an engine that wants its traffic forwarded.
   */
  guardedBridges: arrayOf(z.string()),
  /** The links whose MTU is too small for IPv6 now: Linux has no IPv6 settings for them. Sorted; absent for none. */
  smallLinks: arrayOf(z.string()).optional(),
});
export type ForwardingAnswer = z.infer<typeof ForwardingAnswer>;

/** True when Linux has no IPv6 settings for the link, because its MTU is too small. */
export function isSmallLink(
  { smallLinks = [] }: Pick<ForwardingAnswer, "smallLinks">,
  link: string,
): boolean {
  return smallLinks.includes(link);
}

const forwardingKey: Readonly<Record<Family, string>> = {
  4: "net/ipv4/ip_forward",
  6: "net/ipv6/conf/all/forwarding",
};

/**
 * Returns the objects that make the host forward the traffic of a network with a way out. If weft turned forwarding on,
 * they also keep other traffic from being forwarded.
 */
export function hostForwarding(network: DriverNetwork, answer: ForwardingAnswer): KernelObject[] {
  if (network.internal) return [];
  const objects: KernelObject[] = [];
  // Linux ignores router advertisements on a host that forwards. It removes the default routes learned from them as
  // soon as forwarding begins, unless accept_ra is 2 by then.
  for (const link of answer.advertisedLinks) {
    if (isSmallLink(answer, link)) continue;
    objects.push({
      kind: "sysctl",
      netns: hostNetns,
      key: `net/ipv6/conf/${link}/accept_ra`,
      value: "2",
      link,
    });
  }
  for (const family of familiesOf(network)) {
    objects.push({
      kind: "sysctl",
      netns: hostNetns,
      key: forwardingKey[family],
      value: "1",
      opensTraffic: true,
    });
    if (!answer.forwardedBefore[family])
      objects.push(
        element("foreign", [protocolOf[family]], { data: { verdict: "drop" } }),
        ...forwardingByLink(family, answer),
      );
  }
  if (familiesOf(network).some((family) => !answer.forwardedBefore[family]))
    objects.push(...answer.guardedBridges.map((link) => element("guarded", [link])));
  // Linux sets this to 0 when forwarding begins and to 1 when it ends. weft wants the 0 too, so that it remembers the
  // former value and restores it.
  if (network.ipv4 && !answer.forwardedBefore[4])
    objects.push({ kind: "sysctl", netns: hostNetns, key: "net/ipv4/conf/all/accept_redirects", value: "0" });
  return objects;
}

/**
 * Returns the objects for the links from which the host forwarded packets before weft, so that it still does. IPv4
 * forwards a packet if `forwarding` is on for the link on which it arrived. IPv6 needs `force_forwarding` for that.
 *
 * Linux copies the host's setting to every link, both when it is turned on and when it is turned off. So the links'
 * settings are wanted too: weft restores them after the host's.
 */
function forwardingByLink(family: Family, answer: ForwardingAnswer): KernelObject[] {
  const { forwardingLinks, forcedLinks = [] } = answer;
  const kept = (forwardingLinks?.[family] ?? []).filter((one) => family === 4 || !isSmallLink(answer, one));
  const routers = family === 4 ? kept.filter((name) => name !== "default") : forcedLinks;
  return [
    ...kept.map(
      (name): KernelObject => ({
        kind: "sysctl",
        netns: hostNetns,
        key: `net/ipv${family}/conf/${name}/forwarding`,
        value: "1",
        ...(name === "default" ? {} : { link: name }),
      }),
    ),
    ...routers.map((link) => element("routers", [link, protocolOf[family]])),
  ];
}

function familiesOf(network: DriverNetwork): Family[] {
  return [...(network.ipv4 ? [4 as const] : []), ...(network.ipv6 ? [6 as const] : [])];
}
