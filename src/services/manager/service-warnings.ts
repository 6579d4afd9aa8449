import { defineFindings, type Finding, findingText, type ServiceSpec } from "../../api/index.ts";
import { mtuProblemIn, networkTable } from "../../cluster/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import type { VirtualService } from "../../network/load-balancer/index.ts";
import { type ServiceRecord, virtualTable } from "../model/records.ts";
import { proxyPortsOf } from "../model/served-ports.ts";
import { proxySetup, proxyWarnings, routedBy } from "./proxy-warnings.ts";

const finding = defineFindings(
  {
    "service/low-mtu": (a: { network: string; message: string }) => [
      "warning",
      `network ${a.network} may drop large packets: ${a.message}`,
    ],
    "service/shared-name": (a: {
      network: string;
      service: string;
      name: string;
      others: readonly string[];
      isServiceName: boolean;
    }) => [
      "warning",
      `on network ${a.network}, service ${a.service} shares the name ${a.name} with ${a.others.join(", ")}`,
      `Each stack resolves it to its own service, but other containers ${a.isServiceName ? `always resolve it to service ${a.name}` : "must use an unambiguous name"}`,
    ],
    "service/unready-peers": (a: { service: string; name: string }) => [
      "warning",
      `tasks.${a.name} only resolves to tasks that are healthy or listening on their published ports`,
      `If ${a.service} tasks need to discover each other during startup, use peers.${a.name}`,
    ],
  },
  "predicted",
);

/** Returns the warnings for a request that has stored `service`. For a proxy, they cover its backends too. */
export function serviceWarnings(reader: StoreReader, service: ServiceRecord): string[] {
  return [...configurationFindings(reader, [service]), ...routedBy(service.spec, proxySetup(reader))].map(
    findingText,
  );
}

/** Predicts what won't work in stored services. */
export function configurationFindings(
  reader: StoreReader,
  services: readonly ServiceRecord[],
): readonly Finding[] {
  const setup = proxySetup(reader);
  const virtuals = virtualTable.list(reader);
  return services.flatMap((service) => [
    ...sharedNames(reader, service, virtuals),
    ...unreadyPeers(service.spec),
    ...mtuWarnings(reader, service),
    ...proxyWarnings(reader, service, setup),
  ]);
}

/** Warns about low MTUs, since a node with a low path MTU may have joined after network creation. */
function mtuWarnings(reader: StoreReader, { id, spec }: ServiceRecord): readonly Finding[] {
  return virtualTable.list(reader, id).flatMap((virtual) => {
    const network = networkTable.get(reader, virtual.network);
    if (network === undefined || !spec.Container.Networks.some(({ Network }) => Network === network.name))
      return [];
    const ipv6 = network.subnets.some(({ family }) => family === 6);
    const problem = mtuProblemIn(reader, { ...network, ipv6 });
    return problem === undefined
      ? []
      : finding("service/low-mtu", spec.Name, { network: network.name, message: problem });
  });
}

/**
 * Warns about ambiguous DNS names. A shared alias is assumed to be intentional if its services are all in the
 * same stack, or all outside any stack. The exception is an alias that is also another service's name.
 */
function sharedNames(
  reader: StoreReader,
  { id, spec }: ServiceRecord,
  all: readonly VirtualService[],
): readonly Finding[] {
  // Many stacks put a `web` on the proxy's network, and the proxy doesn't use that name.
  const isProxied = proxyPortsOf(spec) !== undefined;
  return virtualTable.list(reader, id).flatMap(({ network, name, aliases, stack }) => {
    const neighbors = all.filter((other) => other.network === network && other.name !== name);
    return [name, ...aliases].flatMap((own) => {
      const isSame = (one: string) => one.toLowerCase() === own.toLowerCase();
      const holders = neighbors.filter(
        (other) =>
          isSame(other.name) ||
          (other.aliases.some(isSame) && ((other.stack !== stack && !isProxied) || isSame(name))),
      );
      if (holders.length === 0) return [];
      const others = holders.map((other) => other.name).sort();
      return finding("service/shared-name", spec.Name, {
        network: networkTable.get(reader, network)?.name ?? network,
        service: name,
        name: own,
        others,
        isServiceName: [name, ...others].some(isSame),
      });
    });
  });
}

/** Warns that `tasks.NAME` only lists ready tasks, so using it for peer discovery can deadlock. */
function unreadyPeers({ Name, Container, Health, Ports }: ServiceSpec): readonly Finding[] {
  const { Image, Args, Env } = Container.Command;
  if (!Health?.Args?.length && Ports.length === 0 && Image === undefined) return []; // an image may have a health check
  const words = [...Args, ...Env].flatMap((text) => text.toLowerCase().match(/[\w.-]+/g) ?? []);
  return [Name, ...Container.Networks.flatMap(({ Aliases = [] }) => Aliases)]
    .filter((name, at, names) => names.indexOf(name) === at)
    .filter((name) => words.some((word) => `${word}.`.startsWith(`tasks.${name.toLowerCase()}.`)))
    .map((name) => finding("service/unready-peers", Name, { service: Name, name }));
}
