import type { AttachResult, EndpointConfig } from "../../api/index.ts";
import { resolverAddress } from "../../core/index.ts";
import { addressesOf, type ContainerConfig, publishedPort, staticAddresses } from "../attach-client.ts";
import type { CniAttachment, CniConfig, CniResult, PortMapping } from "./cni-protocol.ts";

/** Extracts the container's settings from a CNI request. */
export function containerConfig(
  { runtimeConfig = {}, args: given }: CniConfig,
  { container, args }: CniAttachment,
): ContainerConfig {
  const { portMappings = [], dns: { servers = [], searches = [], options = [] } = {} } = runtimeConfig;
  // Pod names are only unique within a Kubernetes namespace.
  const pod = [args.K8S_POD_NAME, args.K8S_POD_NAMESPACE].filter((part) => part !== undefined).join(".");
  return {
    Name: pod === "" ? container : pod,
    Hostname: args.NERDCTL_CNI_DHCP_HOSTNAME ?? "",
    Labels: {
      ...Object.fromEntries((given?.cni?.labels ?? []).map(({ key, value }) => [key, value])),
      // CNI plugins don't receive pod labels, so derive the two standard Kubernetes labels from CNI_ARGS.
      ...(args.K8S_POD_NAMESPACE !== undefined && {
        "io.kubernetes.pod.name": args.K8S_POD_NAME ?? "",
        "io.kubernetes.pod.namespace": args.K8S_POD_NAMESPACE,
      }),
    },
    Ports: portMappings
      .map(camelCaseKeys)
      .filter(({ hostPort }) => hostPort !== 0) // Kubernetes lists unpublished ports too
      .map(({ hostIP = "", hostPort, containerPort, protocol = "tcp" }) =>
        publishedPort(hostIP, hostPort, containerPort, protocol),
      ),
    Dns: servers.filter((server) => server !== resolverAddress), // a pod's `dnsConfig` may list our resolver
    DnsSearch: searches,
    DnsOptions: options,
  };
}

/** containerd sends `HostPort` for `hostPort`, relying on Go's case-insensitive JSON decoding. */
function camelCaseKeys(mapping: PortMapping): PortMapping {
  const entries = Object.entries(mapping).map(([key, value]) => [
    key.replace(/^./, (first) => first.toLowerCase()),
    value,
  ]);
  return Object.fromEntries(entries);
}

export function endpointRequest(
  { name, runtimeConfig = {} }: CniConfig,
  { args }: CniAttachment,
): EndpointConfig {
  const addresses = [...(runtimeConfig.ips ?? []), ...(args.IP?.split(",") ?? [])];
  return {
    Network: name,
    Aliases: runtimeConfig.aliases?.[name] ?? [],
    ...staticAddresses(addresses, runtimeConfig.mac ?? args.MAC),
  };
}

/** Builds the ADD result by appending the endpoint to the previous plugins' result. */
export function resultOf(
  { cniVersion, prevResult = {}, runtimeConfig }: CniConfig,
  { ifname, netns }: CniAttachment,
  endpoint: AttachResult,
): CniResult {
  const { interfaces = [], ips = [] } = prevResult;
  const { options } = runtimeConfig?.dns ?? {};
  const search = endpoint.DnsSearch;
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
    // Fill all three of libc's nameserver slots, because Podman appends the host's servers, which can't
    // resolve container names.
    dns: { nameservers: [resolverAddress, resolverAddress, resolverAddress], search, options },
  };
}
