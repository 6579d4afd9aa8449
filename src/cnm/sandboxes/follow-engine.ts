import { addressPart, deepEqual, type Id, isIpv6 } from "../../core/index.ts";
import { dockerGatewayBridge } from "../../drivers/index.ts";
import type { SandboxLink } from "../../facts/index.ts";
import { awaitsNetns, type CnmContext, sandboxOf } from "../context.ts";
import type { EndpointRecord, SandboxRecord } from "../records/records.ts";
import { changeSandbox, withAllLocks } from "./change-sandbox.ts";
import { netnsFacts, waitForFormerSandboxes } from "./sandbox-netns.ts";

/**
 * Finds out how far a container engine has come with a sandbox after a handover, and does weft's share. The resolver and the VIPs need
 * the namespace. Routes and announcements need the interfaces. Returns whether all interfaces are there. Throws SANDBOX_NOT_FOUND and
 * the kernel's errors.
 */
export function followEngine(context: CnmContext, id: Id): Promise<boolean> {
  return withAllLocks(context, id, async (former) => {
    const sandbox = sandboxOf(context, id);
    const { externalNetns: netnsPath = "", sysctls } = sandbox;
    const links = context.facts.sandboxLinks(netnsPath);
    if (links === undefined) return false;
    const isNew = awaitsNetns(sandbox);
    if (isNew) await waitForFormerSandboxes(context, { netnsPath });
    const facts = isNew && netnsFacts(context, { netnsPath }, sysctls);
    const found = { ...sandbox, ...facts, gatewayPort: gatewayPortOf(context, sandbox, netnsPath) };
    const endpoints = former.map((endpoint) => withInterface(endpoint, links));
    if (!deepEqual([found, endpoints], [sandbox, former])) await changeSandbox(context, found, endpoints);
    return endpoints.every(({ join }) => join?.ifname !== "");
  });
}

/** A container with NET_ADMIN can change its addresses. So the first ones count for as long as the port exists. */
function gatewayPortOf(
  { facts }: CnmContext,
  { gatewayPort: known }: SandboxRecord,
  netnsPath: string,
): SandboxRecord["gatewayPort"] {
  const isKnown = known !== undefined && known.addresses.length > 0 && facts.link(known.link) !== undefined;
  return isKnown ? known : facts.portsInto(netnsPath, dockerGatewayBridge)[0];
}

/** Takes weft's share off an endpoint's interface, because the engine is about to take the interface out of the sandbox. */
export function releaseInterface(context: CnmContext, id: Id, endpoint: Id): Promise<void> {
  return withAllLocks(context, id, (former) => {
    const endpoints = former.map((one) =>
      one.id === endpoint && one.join !== undefined ? { ...one, join: { ...one.join, ifname: "" } } : one,
    );
    return changeSandbox(context, sandboxOf(context, id), endpoints);
  });
}

/** The engine sets a link up after it has given it all its addresses. It gives no IPv6 address if the container has IPv6 turned off. */
function withInterface(endpoint: EndpointRecord, links: readonly SandboxLink[]): EndpointRecord {
  const { join } = endpoint;
  if (join?.handover === undefined || join.ifname !== "") return endpoint;
  const own = endpoint.addresses.map(({ address }) => addressPart(address));
  const link = links.find(({ addresses }) => addresses.some((address) => own.includes(address)));
  if (link === undefined) return endpoint;
  const hasIpv6 = own.some((address) => isIpv6(address) && link.addresses.includes(address));
  const handover = { ipv6Route: join.handover.ipv6Route && hasIpv6 };
  return { ...endpoint, join: { ...join, ifname: link.name, handover } };
}
