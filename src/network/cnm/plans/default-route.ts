import { type Family, familyOf, type IpAddress } from "../../../core/index.ts";
import type { EndpointAttachment } from "../records/lookups.ts";

/** The criteria for choosing which network provides a sandbox's default gateway. */
export interface GatewayRank {
  /** The endpoint's gateway priority. */
  readonly priority: number;
  readonly internal: boolean;
  /** The number of address families in which the network has a default route. */
  readonly families: number;
  readonly networkName: string;
}

/**
 * Comparator that sorts the best default gateway first: by priority, then non-internal networks, then number
 * of address families, then network name. This matches Docker (moby: daemon/libnetwork/sandbox.go,
 * Endpoint.Less).
 */
export function compareGateways(a: GatewayRank, b: GatewayRank): number {
  return (
    b.priority - a.priority ||
    Number(a.internal) - Number(b.internal) ||
    b.families - a.families ||
    compareText(a.networkName, b.networkName)
  );
}

/** Sorts a sandbox's attachments by {@link compareGateways}. */
export function inGatewayOrder(attachments: readonly EndpointAttachment[]): readonly EndpointAttachment[] {
  return attachments.toSorted((a, b) => compareGateways(rankOf(a), rankOf(b)));
}

/** A sandbox's default route for one address family. */
export interface DefaultRoute {
  readonly attachment: EndpointAttachment;
  /** Undefined for an on-link default route. */
  readonly gateway: IpAddress | undefined;
}

/**
 * Picks a sandbox's default route for an IP family, from attachments sorted by gateway priority. Returns
 * undefined if a higher-priority network gets its default route from router advertisements, because a static
 * route would override it.
 */
export function gatewayFor(ordered: readonly EndpointAttachment[], family: Family): DefaultRoute | undefined {
  let advertised: number | undefined;
  for (const attachment of ordered) {
    const { priority = 0, result } = attachment.endpoint.join ?? {};
    if (advertised !== undefined && priority < advertised) return undefined;
    const gateway = result?.gateways.find((address) => familyOf(address) === family);
    if (gateway !== undefined || result?.defaultOnLink?.includes(family)) return { attachment, gateway };
    if (result?.advertised?.includes(family)) advertised = priority;
  }
  return undefined;
}

function rankOf({ endpoint: { join }, network }: EndpointAttachment): GatewayRank {
  const { gateways = [], defaultOnLink = [] } = join?.result ?? {};
  return {
    priority: join?.priority ?? 0,
    internal: network.internal,
    families: gateways.length + defaultOnLink.length,
    networkName: network.name,
  };
}

function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
