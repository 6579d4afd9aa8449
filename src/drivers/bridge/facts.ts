import { z } from "zod";
import type { Family, IpAddress } from "../../core/index.ts";
import type { HostSubnet } from "../../facts/index.ts";
import { arrayOf, MacText, recordOf } from "../../store/index.ts";
import { answerReader } from "../answers.ts";
import type { DriverNetwork } from "../contract.ts";
import { ForwardingAnswer } from "../firewall/forwarding.ts";
import { ParentAnswer, type ParentFacts } from "../parent/index.ts";

/** The facts about the host that the bridge driver needs before it plans a network. */
export interface BridgeFacts {
  /**
   * Returns the kind of the host's link `name`: IFLA_INFO_KIND, or "device" for hardware. Undefined if there is no such
   * link.
   */
  linkKind(name: string): string | undefined;
  /** Returns true if the host as a whole forwarded packets of the family before weft first changed that. */
  forwardedBefore(family: Family): boolean;
  /**
   * Returns the links whose `forwarding` was on although the host's was off, and `default` if it was on for new links.
   * Linux overwrites all of them when the host's setting changes. Links of weft are not included.
   */
  forwardingLinks(family: Family): readonly string[];
  /**
   * Returns the links whose `force_forwarding` is on (Linux 6.17): the host forwards IPv6 packets from them even if its
   * own `forwarding` is off.
   */
  forcedLinks(): readonly string[];
  /** Returns the host's bridges that have ports which weft did not create. */
  bridgesInUse(): readonly string[];
  /** Returns the bridges, other than weft's, that have a physical port or the default route. */
  uplinkBridges(): readonly string[];
  /**
   * Returns the ports of the host's bridge `bridge` that weft did not create, sorted. Returns none if there is no such
   * bridge.
   */
  underlayPorts(bridge: string): readonly string[];
  /** Returns the subnets that are directly on a link of the host, except weft's own links. */
  hostSubnets(): readonly HostSubnet[];
  /** Returns the routers of the host's default routes on a link. */
  routersOn(link: string): readonly IpAddress[];
  /** Returns the links that have no IPv6, and no IPv6 settings, because their MTU is too small. */
  smallLinks(): readonly string[];
  /**
   * Returns the links that have an IPv6 default route from a router advertisement. Linux removes it when the host
   * begins to forward.
   */
  linksWithAdvertisedRoute(): readonly string[];
  /** Returns false if the kernel runs without IPv6. */
  ipv6Available(): boolean;
  /** The facts about links that may become ports of a network's bridge. */
  readonly parents: ParentFacts;
}

/**
 * Reads how the host forwards packets without weft, as far as it matters to a network. The links are left out if the
 * host already forwards as a whole, or forwards nothing.
 */
export function readForwarding(
  { internal, ipv4, ipv6 }: Pick<DriverNetwork, "internal" | "ipv4" | "ipv6">,
  facts: BridgeFacts,
): Omit<ForwardingAnswer, "guardedBridges" | "smallLinks"> {
  const forwardedBefore = { 4: facts.forwardedBefore(4), 6: facts.forwardedBefore(6) };
  if (internal) return { forwardedBefore, advertisedLinks: [] };
  const forwardingLinks = {
    4: ipv4 ? facts.forwardingLinks(4) : [],
    6: ipv6 ? facts.forwardingLinks(6) : [],
  };
  const forcedLinks = ipv6 ? facts.forcedLinks() : [];
  const any = forwardingLinks[4].length + forwardingLinks[6].length > 0;
  return {
    forwardedBefore,
    ...(any ? { forwardingLinks } : {}),
    ...(forcedLinks.length > 0 ? { forcedLinks } : {}),
    advertisedLinks: ipv6 ? facts.linksWithAdvertisedRoute() : [],
  };
}

/** The facts that a bridge network's plans rely on. They are kept in the network's record. */
export const BridgeAnswer = recordOf({
  ...ForwardingAnswer.unwrap().shape,
  bridge: z.string(),
  /** The bridge's own MAC address. Default: one that is made from the network's id. */
  mac: MacText.optional(),
  /** True if the bridge existed before the network. weft then uses it and never deletes it. */
  adopted: z.boolean(),
  ipv6Available: z.boolean(),
  /** The ports that connect the bridge to the underlay, sorted, whoever added them. */
  underlayPorts: arrayOf(z.string()).optional(),
  /** The port among them that weft adds and removes. */
  parent: ParentAnswer.optional(),
});
export type BridgeAnswer = z.infer<typeof BridgeAnswer>;

/** Returns the answer that the driver gave when it created the network. */
export const bridgeAnswerOf = answerReader(BridgeAnswer);
