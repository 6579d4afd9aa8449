import type { ServicePort } from "../../api/index.ts";
import {
  compact,
  groupBy,
  parseSelector,
  selectorPrefix,
  selectorsMayOverlap,
  WeftError,
} from "../../core/index.ts";
import type { MeshPort } from "../../network/load-balancer/index.ts";
import type { ServiceRecord } from "../model/records.ts";

/** The range for automatically assigned published ports, the same as Docker Swarm's. */
const dynamicPorts = { first: 30_000, last: 32_767 } as const;

/** Normalizes a port's host address. Throws INVALID_PORT. */
export function withCanonicalAddress({ HostAddress, ...port }: ServicePort): ServicePort {
  if (HostAddress === undefined) return port;
  return { ...port, ...compact({ HostAddress: parseSelector(HostAddress) }) };
}

/** Whether two published ports could conflict on some node. */
export function portsOverlap(one: ServicePort, other: ServicePort): boolean {
  return (
    one.Published === other.Published &&
    one.Protocol === other.Protocol &&
    selectorsMayOverlap(one.HostAddress, other.HostAddress)
  );
}

/** Formats the host side of a port, such as `80/tcp` or `eth0:80/tcp`. */
export function publishedText({ HostAddress, Published, Protocol }: ServicePort): string {
  return `${selectorPrefix(HostAddress)}${Published}/${Protocol}`;
}

/**
 * Picks a published port wherever the user didn't specify one, reusing earlier assignments. Reports
 * PORT_IN_USE for each port that another service has. Throws PORTS_EXHAUSTED.
 */
export function allocatePorts(
  desired: readonly ServicePort[],
  previous: readonly ServicePort[],
  others: readonly ServiceRecord[],
  report: (problem: WeftError) => void,
): ServicePort[] {
  const taken = others.flatMap(({ spec }) => spec.Ports.map((port) => ({ ...port, name: spec.Name })));
  const holders = groupBy(taken, ({ Published }) => Published);
  const holdersOf = (port: ServicePort) =>
    (holders.get(port.Published) ?? []).filter((holder) => portsOverlap(holder, port));
  const ports = desired.map(withCanonicalAddress);
  const own = [...ports];
  return ports.map((port) => {
    // Services can share a host-mode port, because their tasks are placed on different nodes.
    const holder = holdersOf(port).find(({ Mode }) => Mode !== "host" || port.Mode !== "host");
    if (holder !== undefined) {
      const isSame = holder.HostAddress === port.HostAddress;
      const where = isSame ? "" : ` on ${holder.HostAddress ?? "all addresses"}`;
      const message = `port ${publishedText(port)} is already in use by service ${holder.name}${where}. Choose a different port`;
      report(new WeftError("PORT_IN_USE", message));
    }
    if (port.Published !== 0) return port;
    const { first, last } = dynamicPorts;
    const free = [
      ...previous.filter(({ Target }) => Target === port.Target).map(({ Published }) => Published),
      ...Array.from({ length: last - first + 1 }, (_, i) => first + i).filter(
        (number) => !previous.some(({ Published }) => Published === number),
      ),
    ]
      .map((Published) => ({ ...port, Published }))
      .find((one) => holdersOf(one).length === 0 && !own.some((other) => portsOverlap(one, other)));
    if (free === undefined)
      throw new WeftError(
        "PORTS_EXHAUSTED",
        `all ports from ${first} to ${last} are in use by services. Specify a published port explicitly`,
      );
    own.push(free);
    return free;
  });
}

/** Converts the ingress-mode ports to the format sent to nodes. */
export function meshPorts(all: readonly ServicePort[]): readonly MeshPort[] {
  return all.filter(({ Mode }) => Mode === "ingress").map(meshPortOf);
}

export function meshPortOf({ Protocol, HostAddress, Published, Target }: ServicePort): MeshPort {
  return { protocol: Protocol, hostPort: Published, port: Target, ...compact({ on: HostAddress }) };
}
