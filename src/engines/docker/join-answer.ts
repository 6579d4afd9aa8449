import { type EndpointRecord, handedOverLink, type Network } from "../../cnm/index.ts";
import { isIpv4, isIpv6, WeftError } from "../../core/index.ts";
import { type JoinRequest, portText } from "./messages.ts";

/** The label of a network on which Docker also lists ports that are exposed and not published. Traefik reads that list. */
const exposedPortsLabel = "weft.docker.list-exposed-ports";

/**
 * Who publishes a container's ports on one of its networks. Docker takes no published ports from a plugin. But if no network gives
 * a container a gateway, Docker connects the container to `docker_gwbridge` and publishes the ports there.
 */
export type Publisher = "docker" | "weft" | "nobody";

/**
 * Decides who publishes. `weftPublishes` is the endpoint's own wish. Throws INVALID_PORT if Docker would open a port on addresses
 * on which the network wants none.
 */
export function publisherOf(
  network: Pick<Network, "name" | "publishesPorts" | "publishing" | "info">,
  { published, exposes }: JoinRequest["Options"],
  weftPublishes: boolean,
): Publisher {
  const { mode, hostAddress } = network.publishing() ?? {};
  // Without NAT, a port is open at the container's own address, and the answers have to leave by this network.
  const isRouted = Object.values(mode ?? {}).includes("routed");
  if (weftPublishes || isRouted) return published.length > 0 ? "weft" : "nobody";
  if (!network.publishesPorts) return "nobody";
  const everywhere = published.find(({ HostIP }) => HostIP === "");
  if (hostAddress !== undefined && hostAddress !== "0.0.0.0" && everywhere !== undefined)
    throw new WeftError(
      "INVALID_PORT",
      `network ${network.name} publishes ports only on ${hostAddress}, but Docker would use all addresses: use -p ${portText({ ...everywhere, HostIP: hostAddress })}`,
    );
  const listsExposed = exposes && network.info().labels[exposedPortsLabel] === "true";
  return published.length > 0 || listsExposed ? "docker" : "nobody";
}

/**
 * Throws INVALID_PORT if the container's other networks have another publisher. `wefts` are the ports that weft publishes for them,
 * or undefined if none of them publishes. Docker connects networks in random order, and both orders get the same answer.
 */
export function refuseTwoPublishers(
  { name }: Pick<Network, "name">,
  publisher: Publisher,
  wefts: readonly string[] | undefined,
): void {
  if (wefts === undefined || publisher === "nobody" || (publisher === "weft") === wefts.length > 0) return;
  throw new WeftError(
    "INVALID_PORT",
    `cannot publish ports both on network ${name} and on the container's other networks, because one of them is routed: leave one out, or the ports`,
  );
}

/**
 * Returns the letters with which Docker begins the name of an interface that should be called `ifname`. Docker adds the lowest free
 * number. Throws INVALID_OPTION for a name that cannot come out so.
 */
export function prefixFor(ifname: string): string {
  const [, prefix] = /^(.*\D)0$/.exec(ifname) ?? [];
  if (prefix !== undefined) return prefix;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid interface name ${JSON.stringify(ifname)}: Docker lets a plugin choose only names that end in a single 0, such as lan0`,
  );
}

/** The RouteType of a route that leads to the link itself. */
const connectedRoute = 1;

/** Returns what weft answers to Join for a connected endpoint. `prefix` is the user's beginning of the interface's name. */
export function joinAnswer(endpoint: EndpointRecord, publisher: Publisher, prefix: string | undefined) {
  const { interfacePrefix = "eth", gateways = [], defaultOnLink = [] } = endpoint.join?.answer ?? {};
  const InterfaceName = { SrcName: handedOverLink(endpoint), DstPrefix: prefix ?? interfacePrefix };
  // Even an IPv6 gateway alone would keep Docker 28 from publishing.
  if (publisher === "docker") return { InterfaceName };
  return {
    InterfaceName,
    Gateway: gateways.find(isIpv4),
    GatewayIPv6: gateways.find(isIpv6),
    StaticRoutes: defaultOnLink.map((family) => ({
      Destination: family === 4 ? "0.0.0.0/0" : "::/0",
      RouteType: connectedRoute,
    })),
    // Docker passes over an endpoint with this flag when it looks for a gateway, so an endpoint with a gateway must not have it.
    DisableGatewayService: gateways.length === 0,
  };
}
