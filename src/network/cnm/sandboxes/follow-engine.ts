import { addressPart, type Id, isIpv6 } from "../../../core/index.ts";
import type { SandboxLink } from "../../../linux/facts/index.ts";
import { dockerGatewayBridge } from "../../drivers/index.ts";
import type { CnmContext } from "../context/context.ts";
import { changeSandbox, type SandboxRecords } from "../context/locks.ts";
import { ifIpv6DisabledLater, withoutIpv6 } from "../plans/disabled-ipv6.ts";
import type { ConnectedEndpoint } from "../records/endpoint-state.ts";
import { awaitsNetns } from "../records/lookups.ts";
import type { SandboxRecord } from "../records/records.ts";
import { netnsFacts, waitForPreviousSandboxes } from "./sandbox-netns.ts";

/**
 * Configures a sandbox that a container engine is still setting up. Adds the resolver and VIPs once the
 * namespace exists, then routes and address announcements once the interfaces exist. Withdraws IPv6 once the
 * container's sysctls disable it. Returns true when all interfaces are present.
 * Throws SANDBOX_NOT_FOUND or a kernel error.
 */
export async function followEngine(context: CnmContext, id: Id): Promise<boolean> {
  let found: SandboxRecords | undefined;
  await changeSandbox(context, id, async (current) => {
    found = await withEngineChanges(context, current);
    return found ?? current;
  });
  return found?.endpoints.every(({ join }) => join.ifname !== "") ?? false;
}

/** Returns the records with what the engine has set up so far, or undefined if the namespace doesn't exist yet. */
export async function withEngineChanges(
  context: CnmContext,
  { sandbox, endpoints }: SandboxRecords,
): Promise<SandboxRecords | undefined> {
  const { externalNetns: netnsPath = "", sysctls } = sandbox;
  const links = context.facts.sandboxLinks(netnsPath);
  if (links === undefined) return undefined;
  const isNew = awaitsNetns(sandbox);
  if (isNew) await waitForPreviousSandboxes(context, { netnsPath });
  const facts = isNew && netnsFacts(context, { netnsPath }, sysctls);
  return {
    sandbox: { ...sandbox, ...facts, gatewayPort: gatewayPortOf(context, sandbox, netnsPath) },
    endpoints: endpoints.map((one) => ifIpv6DisabledLater(context, one) ?? withInterface(one, links)),
  };
}

/**
 * Finds the container's port on Docker's gateway bridge. The port's initial addresses are kept for as long as
 * the port exists. Later values can't be trusted, because a container with NET_ADMIN can change its
 * addresses.
 */
function gatewayPortOf(
  { facts }: CnmContext,
  { gatewayPort: known }: SandboxRecord,
  netnsPath: string,
): SandboxRecord["gatewayPort"] {
  const isKnown = known !== undefined && known.addresses.length > 0 && facts.link(known.link) !== undefined;
  return isKnown ? known : facts.portsInto(netnsPath, dockerGatewayBridge)[0];
}

/** Removes weft's configuration from an interface before the engine moves it out of the sandbox. */
export function releaseInterface(context: CnmContext, id: Id, endpoint: Id): Promise<void> {
  return changeSandbox(context, id, ({ sandbox, endpoints }) => ({
    sandbox,
    endpoints: endpoints.map((one) =>
      one.id === endpoint ? { ...one, join: { ...one.join, ifname: "" } } : one,
    ),
  }));
}

/**
 * Records the endpoint's interface name once it appears. The engine assigns all addresses before bringing a
 * link up, so a missing IPv6 address means that the container has IPv6 disabled.
 */
function withInterface(endpoint: ConnectedEndpoint, links: readonly SandboxLink[]): ConnectedEndpoint {
  const { join } = endpoint;
  if (join.handover === undefined || join.ifname !== "") return endpoint;
  const own = endpoint.addresses.map(({ address }) => addressPart(address));
  const link = links.find(({ addresses }) => addresses.some((address) => own.includes(address)));
  if (link === undefined) return endpoint;
  const hasIpv6 = own.some((address) => isIpv6(address) && link.addresses.includes(address));
  const handover = { ipv6Route: join.handover.ipv6Route && hasIpv6 };
  const found = { ...join, ifname: link.name, handover };
  return { ...endpoint, join: own.some(isIpv6) && !hasIpv6 ? withoutIpv6(found) : found };
}
