import type { ContainerEndpoint, EndpointConfig } from "../../api/index.ts";
import { resolverAddress } from "../../core/index.ts";
import { addressesOf, type ContainerConfig, chosenAddresses, publishedPort } from "../attach-client.ts";
import type { CniAttachment, CniResult, NetworkConfig, PortMapping } from "./cni-protocol.ts";

/** Returns what the engine says about the container. */
export function containerConfig(
  { runtimeConfig = {}, args: given }: NetworkConfig,
  { container, args }: CniAttachment,
): ContainerConfig {
  const { portMappings = [], dns: { servers = [], searches = [], options = [] } = {} } = runtimeConfig;
  // Kubernetes has a pod of the same name in each of its own namespaces.
  const pod = [args.K8S_POD_NAME, args.K8S_POD_NAMESPACE].filter((part) => part !== undefined).join(".");
  return {
    Name: pod === "" ? container : pod,
    Hostname: args.NERDCTL_CNI_DHCP_HOSTNAME ?? "",
    Labels: {
      ...Object.fromEntries((given?.cni?.labels ?? []).map(({ key, value }) => [key, value])),
      // Kubernetes tells plugins no labels of a pod, but it gives these two to each of the pod's containers.
      ...(args.K8S_POD_NAMESPACE !== undefined && {
        "io.kubernetes.pod.name": args.K8S_POD_NAME ?? "",
        "io.kubernetes.pod.namespace": args.K8S_POD_NAMESPACE,
      }),
    },
    Ports: portMappings
      .map(withSmallInitials)
      .filter(({ hostPort }) => hostPort !== 0) // Kubernetes also lists the ports that it does not publish
      .map(({ hostIP = "", hostPort, containerPort, protocol = "tcp" }) =>
        publishedPort(hostIP, hostPort, containerPort, protocol),
      ),
    Dns: servers.filter((server) => server !== resolverAddress), // a pod's `dnsConfig` may name weft's resolver
    DnsSearch: searches,
    DnsOptions: options,
  };
}

/** containerd writes `HostPort` instead of `hostPort`. Programs in Go do not notice. */
function withSmallInitials(mapping: PortMapping): PortMapping {
  const entries = Object.entries(mapping).map(([key, value]) => [
    key.replace(/^./, (first) => first.toLowerCase()),
    value,
  ]);
  return Object.fromEntries(entries);
}

/** Returns the request for the connection to the configuration's network. */
export function endpointRequest(
  { name, runtimeConfig = {} }: NetworkConfig,
  { args }: CniAttachment,
): EndpointConfig {
  const addresses = [...(runtimeConfig.ips ?? []), ...(args.IP?.split(",") ?? [])];
  return {
    Network: name,
    Aliases: runtimeConfig.aliases?.[name] ?? [],
    ...chosenAddresses(addresses, runtimeConfig.mac ?? args.MAC),
  };
}

/** Returns what ADD answers for a connected endpoint: the result of the plugins before weft, and the endpoint. */
export function resultOf(
  { cniVersion, prevResult = {}, runtimeConfig }: NetworkConfig,
  { ifname, netns }: CniAttachment,
  endpoint: ContainerEndpoint,
): CniResult {
  const { interfaces = [], ips = [] } = prevResult;
  const { searches: search, options } = runtimeConfig?.dns ?? {};
  const own = addressesOf(endpoint).map(({ version, ...address }) => ({
    ...(cniVersion.startsWith("0.") && { version }),
    ...address,
    interface: interfaces.length,
  }));
  return {
    ...prevResult,
    cniVersion,
    interfaces: [...interfaces, { name: ifname, mac: endpoint.MacAddress, sandbox: netns }],
    ips: [...ips, ...own],
    // Podman adds the host's servers, which do not know the containers. The C libraries read only three servers.
    dns: { nameservers: [resolverAddress, resolverAddress, resolverAddress], search, options },
  };
}
