import { isIP } from "node:net";
import type { AttachInput, ContainerEndpoint, EndpointConfig } from "../api/index.ts";
import { compact } from "../core/index.ts";

/** A network attachment for a container managed by an external engine. */
export interface Attachment {
  /** The container's ID in the engine. */
  readonly container: string;
  /** The name of the interface in the container. */
  readonly ifname: string;
  /** Path of the container's network namespace. Empty if it no longer exists. */
  readonly netns: string;
}

/** Container settings from the engine that aren't specific to one network. */
export type ContainerConfig = Omit<AttachInput, "Container" | "Netns" | "Endpoint">;

export function attachRequest(
  { container, ifname, netns }: Attachment,
  config: ContainerConfig,
  endpoint: EndpointConfig,
): AttachInput {
  const Endpoint = { ...endpoint, DriverOpts: { "com.docker.network.endpoint.ifname": ifname } };
  return { ...config, Container: container, Netns: netns, Endpoint };
}

/** An endpoint address in CIDR notation, with its gateway. */
export interface EndpointAddress {
  readonly version: "4" | "6";
  readonly address: string;
  readonly gateway?: string;
}

export function addressesOf(endpoint: ContainerEndpoint): readonly EndpointAddress[] {
  const { IPAddress, IPPrefixLen, Gateway } = endpoint;
  const { GlobalIPv6Address, GlobalIPv6PrefixLen, IPv6Gateway } = endpoint;
  return [
    { version: "4", ip: IPAddress, length: IPPrefixLen, gateway: Gateway } as const,
    { version: "6", ip: GlobalIPv6Address, length: GlobalIPv6PrefixLen, gateway: IPv6Gateway } as const,
  ]
    .filter(({ ip }) => ip !== "")
    .map(({ version, ip, length, gateway }) => ({
      version,
      address: `${ip}/${length}`,
      ...(gateway !== "" && { gateway }),
    }));
}

/** Converts user-specified IP and MAC addresses to endpoint fields, dropping any prefix lengths. */
export function staticAddresses(
  given: readonly string[],
  mac: string | undefined,
): Pick<EndpointConfig, "IPv4Address" | "IPv6Address" | "MacAddress"> {
  const addresses = given.map((address) => address.replace(/\/.*/, ""));
  const ipv4 = addresses.find((address) => isIP(address) !== 6);
  const ipv6 = addresses.find((address) => isIP(address) === 6);
  return compact({ IPv4Address: ipv4, IPv6Address: ipv6, MacAddress: mac });
}

/** Formats a port mapping for `weft run --publish`. An empty `hostIp` means all addresses. */
export function publishedPort(hostIp: string, hostPort: number, port: number, protocol: string): string {
  const host = isIP(hostIp) === 6 ? `[${hostIp}]:` : hostIp === "" ? "" : `${hostIp}:`;
  return `${host}${hostPort}:${port}/${protocol}`;
}
