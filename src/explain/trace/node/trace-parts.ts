import type { VirtualService } from "../../../balancer/index.ts";
import type { ClusterNode } from "../../../cluster/index.ts";
import type { Controller } from "../../../cnm/index.ts";
import type { Clock, IpAddress, Random } from "../../../core/index.ts";
import type { HostFacts } from "../../../facts/index.ts";
import type { Sender } from "../questions.ts";

/** The parts of a daemon that a trace uses. */
export interface TraceParts {
  readonly node: ClusterNode;
  readonly controller: Controller;
  readonly facts: Pick<HostFacts, "hostAddresses">;
  /** The path of the host's network namespace. */
  readonly hostNetns: string;
  readonly clock: Clock;
  readonly random: Random;
}

/** Returns the services that have one of these addresses as a VIP, and then those that have the sender's port in the routing mesh. */
export function servicesAt(
  { controller }: Pick<TraceParts, "controller">,
  { protocol, port }: Sender,
  addresses: readonly IpAddress[],
): readonly VirtualService[] {
  const services = controller.services();
  const withVip = services.filter(({ vips }) => vips.some((vip) => addresses.includes(vip)));
  if (withVip.length > 0) return withVip;
  return services.filter(({ ports }) =>
    ports.some((one) => one.protocol === protocol && one.hostPort === port),
  );
}

/** Returns the path of the namespace from which the probes are sent. Throws SANDBOX_NOT_FOUND. */
export function netnsOf({ controller, hostNetns }: TraceParts, { container }: Sender): string {
  return container === undefined ? hostNetns : controller.sandbox(container).key;
}
