import type { Problem } from "../../../api/index.ts";
import type { ClusterNode } from "../../../cluster/index.ts";
import {
  type Clock,
  type IpAddress,
  parseAddress,
  type Random,
  selectorsMayOverlap,
} from "../../../core/index.ts";
import type { HostFacts } from "../../../linux/facts/index.ts";
import type { Controller } from "../../../network/cnm/index.ts";
import {
  addressForProxy,
  type OpenMeshPort,
  type VirtualService,
} from "../../../network/load-balancer/index.ts";
import type { AttemptMonitor } from "../../../policy/index.ts";
import type { Sender } from "../protocol/rpcs.ts";

export interface TraceDeps {
  readonly node: ClusterNode;
  readonly controller: Controller;
  readonly attempts: Pick<
    AttemptMonitor,
    "inspect" | "stopped" | "recentPeers" | "ignoreProbes" | "sinceProbes"
  >;
  readonly facts: Pick<HostFacts, "hostAddresses" | "missingFeature">;
  /** The list that `weft status` shows. On a worker, it covers only that node. */
  readonly problems: () => Promise<readonly Problem[]>;
  /** The path of the host's network namespace. */
  readonly hostNetns: string;
  readonly clock: Clock;
  readonly random: Random;
}

/** Finds the services that a probe targets, first by VIP and then by routing mesh port. */
export function servicesAt(
  { controller }: Pick<TraceDeps, "controller">,
  sender: Sender,
  addresses: readonly IpAddress[],
): readonly VirtualService[] {
  const services = controller.services();
  const withVip = services.filter(({ vips }) => vips.some((vip) => addresses.includes(vip)));
  return withVip.length > 0 ? withVip : meshServicesAt({ controller }, sender, addresses);
}

/** Finds the services that may publish the probed port on `addresses` via the routing mesh. */
export function meshServicesAt(
  { controller }: Pick<TraceDeps, "controller">,
  sender: Sender,
  addresses: readonly IpAddress[],
): readonly VirtualService[] {
  const services = controller.services();
  const local = services.filter(({ open }) => open.some((port) => isOpenAt(port, sender, addresses)));
  if (local.length > 0) return local;
  const maySelect = (on?: string) =>
    on === undefined || addresses.some((one) => selectorsMayOverlap(on, one));
  return services.filter((service) =>
    service.ports.some((port) => matchesPort(port, sender) && maySelect(port.on)),
  );
}

/** Returns the local address the mesh proxy dials for `address`; see cnm/balancing/mesh.ts. */
export function meshProxyTarget(
  { controller }: Pick<TraceDeps, "controller">,
  sender: Sender,
  address: IpAddress,
): IpAddress | undefined {
  const services = controller.services();
  if (services.some(({ ports }) => ports.some((port) => port.on === undefined && matchesPort(port, sender))))
    return parseAddress("127.0.0.1");
  const isBound = services.some(({ open }) => open.some((port) => isOpenAt(port, sender, [address])));
  return isBound ? addressForProxy(address) : undefined;
}

function matchesPort({ protocol, hostPort }: OpenMeshPort, sender: Sender): boolean {
  return protocol === sender.protocol && hostPort === sender.port;
}

/** Whether a port bound to a specific address matches `addresses`, directly or via the proxy. */
function isOpenAt(port: OpenMeshPort, sender: Sender, addresses: readonly IpAddress[]): boolean {
  const { hostAddress } = port;
  if (hostAddress === undefined || !matchesPort(port, sender)) return false;
  return addresses.includes(hostAddress) || addresses.includes(addressForProxy(hostAddress));
}

/** Returns the path of the namespace that probes are sent from. Throws SANDBOX_NOT_FOUND. */
export function netnsOf({ controller, hostNetns }: TraceDeps, { container }: Sender): string {
  return container === undefined ? hostNetns : controller.sandbox(container).key;
}
