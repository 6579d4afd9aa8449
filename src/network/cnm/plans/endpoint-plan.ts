import { familyOf, WeftError } from "../../../core/index.ts";
import { identityOf, type KernelObject, type NetnsRef } from "../../../linux/kernel/index.ts";
import type { Wanted } from "../../../linux/reconciler/index.ts";
import type { JoinResult } from "../../drivers/index.ts";
import type { CnmContext } from "../context/context.ts";
import type { EndpointRecord, SandboxRecord } from "../records/records.ts";
import { publishedNames, tableEntries } from "./announcements.ts";
import { activeAddresses, disableIpv6Key } from "./disabled-ipv6.ts";
import { driverEndpoint, driverJoin, driverNetwork } from "./driver-views.ts";
import { handoverPlan } from "./handover-plan.ts";
import { withFastPath } from "./network-plan.ts";
import { withMeshInterface } from "./services/mesh-ipv6.ts";
import { endpointOption, interfaceSysctls } from "./sysctl-options.ts";
import { driverOf } from "./view.ts";

/**
 * Plans an endpoint's interface, static routes and DNS names in `sandbox`. Throws driver errors, or INTERNAL
 * if a record is missing.
 */
export function endpointPlan(
  context: CnmContext,
  endpoint: EndpointRecord,
  sandbox = sandboxOfEndpoint(context, endpoint),
): readonly Wanted[] {
  const { join } = endpoint;
  const network = context.tables.networks.get(endpoint.network);
  if (network === undefined || sandbox === undefined)
    throw new WeftError("INTERNAL", `endpoint ${endpoint.name}: its network or sandbox has no record`);
  if (join?.result === undefined) return [];
  const driver = driverOf(context, network.driver);
  const joined = driverJoin(context.paths, sandbox, join);
  const { result } = join;
  const planAt = (netns: NetnsRef, ifname: string) =>
    driver.planEndpoint(
      driverNetwork(network),
      driverEndpoint({ ...endpoint, addresses: activeAddresses(endpoint) }),
      { ...joined, netns, ifname },
      result,
    );
  const { netns, ifname } = joined;
  const interfaces =
    join.handover === undefined
      ? withEndpointOptions(planAt(netns, ifname), endpoint, netns, ifname)
      : handoverPlan(endpoint, netns, planAt);
  const routes = ifname === "" ? [] : staticRoutes(netns, ifname, result);
  const names = driver.capabilities.names ? publishedNames(driver, network, endpoint, sandbox) : [];
  return [
    ...withFastPath(context, withMeshInterface(interfaces, network, endpoint, netns), network),
    ...routes,
    ...names,
    ...tableEntries(driver, network, endpoint),
  ];
}

function sandboxOfEndpoint({ tables }: CnmContext, { join }: EndpointRecord): SandboxRecord | undefined {
  return join === undefined ? undefined : tables.sandboxes.get(join.sandbox);
}

/**
 * Adds the endpoint's sysctls and link-local addresses to a driver's plan. If the endpoint and the driver set
 * the same sysctl, the endpoint's value wins.
 */
function withEndpointOptions(
  plan: readonly Wanted[],
  { options, linkLocal = [], join }: EndpointRecord,
  netns: string,
  link: string,
): readonly Wanted[] {
  const addresses = linkLocal.filter((address) => familyOf(address) === 4 || !join?.isIpv6Disabled);
  const sysctls = [
    ...(join?.isIpv6Disabled ? [{ keyFor: disableIpv6Key, value: "1" }] : []),
    ...interfaceSysctls(options[endpointOption.sysctls] ?? ""),
  ];
  if (addresses.length + sysctls.length === 0) return plan;
  const own = new Map(
    sysctls.map(({ keyFor, value }) => {
      const object: KernelObject = { kind: "sysctl", netns, key: keyFor(link), value, link };
      return [identityOf(object), object];
    }),
  );
  const kept = plan.filter(({ object }) => object.kind === "resource" || !own.has(identityOf(object)));
  const local = addresses.map((address): KernelObject => ({ kind: "address", netns, link, address }));
  return [...kept, ...[...own.values(), ...local].map((object) => ({ object }))];
}

function staticRoutes(netns: string, link: string, result: JoinResult): readonly Wanted[] {
  return result.staticRoutes.map(({ destination, gateway }) => ({
    object: { kind: "route", netns, link, destination, gateway, metric: 0 } satisfies KernelObject,
  }));
}
