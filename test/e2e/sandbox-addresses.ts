import { shortId } from "../../src/core/index.ts";
import type { Network, Sandbox } from "../../src/index.ts";
import type { TestNetns } from "../support/netns-fixture.ts";

/** An endpoint's addresses without prefix lengths. A missing family is an empty string. */
export interface PlainAddresses {
  readonly ipv4: string;
  readonly ipv6: string;
}

/** Returns a sandbox's addresses on `network`, or on its first endpoint by default. */
export async function addressesOf(sandbox: Sandbox, network?: Pick<Network, "id">): Promise<PlainAddresses> {
  const endpoint = sandbox
    .endpoints()
    .find(({ networkId }) => network === undefined || networkId === network.id);
  const info = await endpoint?.info();
  return { ipv4: plain(info?.ipv4Address), ipv6: plain(info?.ipv6Address) };
}

/** Returns the addresses of a network's bridge on the host. */
export function gatewaysOf(network: Network): PlainAddresses {
  const of = (family: 4 | 6) => plain(network.info().pools.find((pool) => pool.family === family)?.gateway);
  return { ipv4: of(4), ipv6: of(6) };
}

/** Returns the default name of a network's bridge. */
export function bridgeNameOf(network: Pick<Network, "id">): string {
  return `br-${shortId(network.id)}`;
}

/** Returns an interface's link-local address. Throws if it is missing or still tentative. */
export function linkLocalOf(where: TestNetns, link: string): string {
  const found = JSON.parse(
    where.exec("ip", "-json", "-6", "address", "show", "dev", link, "scope", "link", "-tentative"),
  ) as readonly { readonly addr_info?: readonly { readonly local?: string }[] }[]; // ip -json
  // ip prints an empty object for each address that does not match the filter.
  const [address] = found.flatMap(({ addr_info = [] }) => addr_info.flatMap(({ local }) => local ?? []));
  if (address === undefined) throw new Error(`${link} has no link-local address yet`);
  return address;
}

/** Returns a network's subnets, IPv4 first. */
export function subnetsOf(network: Network): readonly string[] {
  return network.info().pools.map(({ pool }) => pool);
}

function plain(address: string | undefined): string {
  return address?.replace(/\/.*/, "") ?? "";
}
