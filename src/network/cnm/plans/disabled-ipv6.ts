// A container can opt out of IPv6 on a dual-stack network with the disable_ipv6 sysctl. Its endpoint keeps the
// IPv6 lease, which may predate the join, but the address is never configured or published.

import { familyOf } from "../../../core/index.ts";
import { unlessErrno } from "../../../linux/kernel/index.ts";
import type { ConnectedEndpoint } from "../records/endpoint-state.ts";
import type { AddressRecord, EndpointRecord, JoinRecord, SandboxRecord } from "../records/records.ts";
import { endpointOption, interfaceSysctls } from "./sysctl-options.ts";
import type { PlanView } from "./view.ts";

export function disableIpv6Key(link: string): string {
  return `net/ipv6/conf/${link}/disable_ipv6`;
}

/** Whether the user disabled IPv6 on an endpoint's interface. The most specific sysctl wins. */
export function disablesIpv6(
  view: PlanView,
  { sysctls, externalNetns, handover }: SandboxRecord,
  { options, join }: EndpointRecord,
): boolean {
  if (handover) {
    // The engine also applies the endpoint's sysctls, so the interface has the final value once it exists.
    if (externalNetns === undefined || !join?.ifname) return false;
    return Number(sysctlIn(view, externalNetns, disableIpv6Key(join.ifname)) ?? 0) !== 0;
  }
  const key = disableIpv6Key("default");
  const own = interfaceSysctls(options[endpointOption.sysctls] ?? "").findLast(
    ({ keyFor }) => keyFor("default") === key,
  );
  // Writing the sysctl for `all` also sets the one for `default`.
  const inherited =
    externalNetns === undefined
      ? (sysctls[key] ?? sysctls[disableIpv6Key("all")])
      : sysctlIn(view, externalNetns, key);
  return Number(own?.value ?? inherited ?? 0) !== 0;
}

function sysctlIn({ facts }: PlanView, netnsPath: string, key: string): string | undefined {
  return unlessErrno(["ENOENT", "EINVAL"], () => facts.sysctl(key, netnsPath)); // the container has exited
}

/**
 * Returns an endpoint's updated record if its container has disabled IPv6 since the join. Podman, CNI
 * runtimes and older Docker versions apply a container's sysctls only after connecting it.
 */
export function ifIpv6DisabledLater(
  view: PlanView,
  endpoint: ConnectedEndpoint,
): ConnectedEndpoint | undefined {
  const { join, addresses } = endpoint;
  if (join.isIpv6Disabled) return undefined;
  const sandbox = view.tables.sandboxes.get(join.sandbox);
  const isDualStack = addresses.length > 1;
  if (!isDualStack || sandbox?.externalNetns === undefined || sandbox.state === "deleting") return undefined;
  return disablesIpv6(view, sandbox, endpoint) ? { ...endpoint, join: withoutIpv6(join) } : undefined;
}

/** Marks a join as IPv4-only and removes its IPv6 routes. */
export function withoutIpv6(join: JoinRecord): JoinRecord {
  const result = {
    ...join.result,
    gateways: join.result.gateways.filter((gateway) => familyOf(gateway) === 4),
    staticRoutes: join.result.staticRoutes.filter(({ destination }) => familyOf(destination) === 4),
    defaultOnLink: join.result.defaultOnLink?.filter((family) => family === 4) ?? [],
    advertised: [],
  };
  return { ...join, ...(join.handover && { handover: { ipv6Route: false } }), result, isIpv6Disabled: true };
}

/** Returns the addresses at which an endpoint can be reached. */
export function activeAddresses({ addresses, join }: EndpointRecord): readonly AddressRecord[] {
  return join?.isIpv6Disabled ? addresses.filter(({ address }) => familyOf(address) === 4) : addresses;
}
