import { text } from "node:stream/consumers";
import { isWeftError, type WeftClient } from "../../api/client/index.ts";
import type { ContainerEndpoint } from "../../api/index.ts";
import { messageOf, resolverAddress, WeftError } from "../../core/index.ts";
import { addressesOf, attachRequest, publishedPort, staticAddresses } from "../attach-client.ts";
import type { PluginProcess } from "../plugin-process.ts";

/** A Podman network definition (https://github.com/containers/netavark/blob/main/plugin-API.md). */
interface PodmanNetwork {
  readonly name: string;
  readonly internal?: boolean;
  readonly ipv6_enabled?: boolean;
  readonly subnets?:
    | readonly {
        readonly subnet: string;
        readonly gateway?: string;
      }[]
    | null;
  readonly options?: Record<string, string> | null;
  readonly labels?: Record<string, string> | null;
}

/** netavark's request for `setup` and `teardown`. */
interface Setup {
  readonly container_id: string;
  readonly container_name: string;
  readonly port_mappings?:
    | readonly {
        readonly container_port: number;
        readonly host_ip: string;
        readonly host_port: number;
        readonly protocol: string;
        /** The number of consecutive ports. */
        readonly range: number;
      }[]
    | null;
  readonly network: PodmanNetwork;
  readonly network_options: {
    readonly interface_name: string;
    readonly aliases?: string[] | null;
    readonly static_ips?: readonly string[] | null;
    readonly static_mac?: string | null;
    /** Options from `--network NAME:OPTION=VALUE` that Podman doesn't recognize. */
    readonly options?: Record<string, string> | null;
  };
}

/**
 * Implements `weft netavark COMMAND [NETNS]` and returns the exit code. The `weft` binary in netavark's
 * plugin directory handles `info` itself and delegates all other commands here.
 */
export async function netavark(plugin: PluginProcess, args: readonly string[]): Promise<number> {
  try {
    const result = await dispatch(args, JSON.parse(await text(plugin.environment.stdin)), plugin.client);
    if (result !== undefined) await plugin.print(`${JSON.stringify(result)}\n`);
    return 0;
  } catch (error) {
    await plugin.print(`${JSON.stringify({ error: messageOf(error) })}\n`);
    return 1;
  }
}

async function dispatch(
  [command = "", netns = ""]: readonly string[],
  message: unknown,
  client: WeftClient,
): Promise<object | undefined> {
  // The casts are safe: the protocol fixes each command's payload, Podman runs locally as root, and the
  // daemon validates its input. Loading zod here would slow down every container start.
  switch (command) {
    case "create":
      return create(message as PodmanNetwork, client);
    case "setup":
      return setup(message as Setup, netns, client);
    case "teardown": {
      const { container_id, network_options } = message as Setup;
      await client.removeAttachment({ Container: container_id, Interface: network_options.interface_name });
      return undefined;
    }
    default:
      throw new WeftError(
        "INVALID_OPTION",
        `unknown command ${JSON.stringify(command)}. Use create, setup or teardown`,
      );
  }
}

/** Handles `podman network create`. Returns the network definition for Podman to store. */
async function create(network: PodmanNetwork, client: WeftClient): Promise<object> {
  rejectUnsupported(network);
  const { name, internal = false, ipv6_enabled = false } = network;
  const subnets = (network.subnets ?? []).map(({ subnet, gateway }) => ({
    Subnet: subnet,
    ...(gateway !== undefined && { Gateway: gateway }),
  }));
  try {
    await client.createNetwork({
      Name: name,
      Internal: internal,
      EnableIPv6: ipv6_enabled,
      IPAM: { Config: subnets },
      Options: network.options ?? {},
      Labels: network.labels ?? {},
    });
  } catch (error) {
    if (!isWeftError(error, "NETWORK_EXISTS")) throw error;
    // `podman network rm` doesn't notify plugins, so an identical network may still exist.
    const { Internal, IPAM } = await client.network(name);
    const isSame =
      Internal === internal &&
      subnets.every(({ Subnet }) => IPAM.Config.some((existing) => existing.Subnet === Subnet));
    if (!isSame) throw error;
  }
  // Disable Podman's IPAM, which would otherwise allocate addresses from the subnets itself.
  return { ...network, dns_enabled: false, ipam_options: { driver: "none" } };
}

/** Throws INVALID_OPTION for `podman network create` settings that weft would ignore. */
function rejectUnsupported({ subnets, ...network }: PodmanNetwork): void {
  const known = /^(name|id|driver|created|internal|ipv6_enabled|options|labels|subnet|gateway)$/;
  const settings = [network, ...(subnets ?? [])].flatMap((part) => Object.entries(part));
  const [other] =
    settings.find(([key, value]) =>
      key === "dns_enabled" ? value === false : value !== null && !known.test(key),
    ) ?? [];
  if (other !== undefined)
    throw new WeftError(
      "INVALID_OPTION",
      `setting ${other} through Podman is not supported. Use \`weft network create\``,
    );
}

async function setup(message: Setup, netns: string, client: WeftClient): Promise<object> {
  const { container_id: container, container_name: Name, port_mappings, network, network_options } = message;
  const { interface_name: ifname, aliases, static_ips, static_mac, options } = network_options;
  const Ports = (port_mappings ?? []).flatMap(({ host_ip, host_port, container_port, protocol, range }) =>
    Array.from({ length: range }, (_, at) =>
      publishedPort(host_ip, host_port + at, container_port + at, protocol),
    ),
  );
  // netavark does not pass Podman's --dns on to plugins.
  const Dns = options?.dns === undefined ? [] : [options.dns];
  const request = attachRequest(
    { container, ifname, netns },
    { Name, Ports, Dns },
    {
      Network: network.name,
      Aliases: aliases ?? [],
      ...staticAddresses(static_ips ?? [], static_mac ?? undefined),
    },
  );
  const endpoint = await client.createAttachment(request);
  return {
    dns_server_ips: [resolverAddress],
    dns_search_domains: endpoint.DnsSearch,
    interfaces: { [ifname]: interfaceOf(endpoint) },
  };
}

function interfaceOf(endpoint: ContainerEndpoint): object {
  return {
    mac_address: endpoint.MacAddress,
    subnets: addressesOf(endpoint).map(({ address, gateway }) => ({ ipnet: address, gateway })),
  };
}
