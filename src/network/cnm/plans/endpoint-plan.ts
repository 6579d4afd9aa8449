import { familyOf, WeftError } from "../../../core/index.ts";
import { identityOf, type KernelObject, type NetnsRef } from "../../../linux/kernel/index.ts";
import type { Wanted } from "../../../linux/reconciler/index.ts";
import type { JoinResult } from "../../drivers/index.ts";
import type { EndpointRecord } from "../records/records.ts";
import { publishedNames, tableEntries } from "./announcements.ts";
import { activeAddresses, disableIpv6Key } from "./disabled-ipv6.ts";
import { driverEndpoint, driverJoin, driverNetwork } from "./driver-views.ts";
import { handoverPlan } from "./handover-plan.ts";
import { withFastPath } from "./network-plan.ts";
import { withMeshInterface } from "./services/mesh-ipv6.ts";
import { endpointOption, interfaceSysctls } from "./sysctl-options.ts";
import { driverOf, type PlanView } from "./view.ts";

/**
 * Plans everything that a connected endpoint needs: its interface, static routes, DNS names and announcement.
 * Recovery also calls this for a leaving endpoint, to learn what to remove, so don't make it depend on the state.
 * Throws driver errors, or INTERNAL if a record is missing.
 */
export function endpointPlan(view: PlanView, endpoint: EndpointRecord): readonly Wanted[] {
  const { join } = endpoint;
  if (join === undefined) return [];
  const [network, sandbox] = [
    view.tables.networks.get(endpoint.network),
    view.tables.sandboxes.get(join.sandbox),
  ];
  if (network === undefined || sandbox === undefined)
    throw new WeftError("INTERNAL", `endpoint ${endpoint.name}: its network or sandbox has no record`);
  const driver = driverOf(view, network.driver);
  const joined = driverJoin(view.paths, sandbox, join);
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
    ...withFastPath(view, withMeshInterface(interfaces, network, endpoint, netns), network),
    ...routes,
    ...names,
    ...tableEntries(driver, network, endpoint),
  ];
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
