import { addressesOf } from "../../../cluster/index.ts";
import { addressPart, contains, familyOf, type Id, type IpAddress, taskLabel } from "../../../core/index.ts";
import type { Backend, VirtualService } from "../../../network/load-balancer/index.ts";
import { nodesWithTasks } from "../../../services/index.ts";
import { limits } from "../protocol/evidence.ts";
import type { ProbeRound, Sender, TraceTarget } from "../protocol/rpcs.ts";
import { environmentOf, proxiesFor } from "./client-settings.ts";
import { lookUp } from "./lookup.ts";
import { nameDenial } from "./policy-decisions.ts";
import { servicesAt, type TraceDeps } from "./trace-deps.ts";

/**
 * Resolves the target as the sender would and plans the probes. The tasks behind a VIP are also probed
 * directly. Those behind the routing mesh can't be, so its port gets two probes per task.
 * Throws SANDBOX_NOT_FOUND.
 */
export async function resolveTarget(
  deps: TraceDeps,
  sender: Sender,
  to: string,
  isIpv6: boolean,
): Promise<TraceTarget> {
  const { controller, node, facts } = deps;
  const sandbox = sender.container === undefined ? undefined : controller.sandbox(sender.container);
  const networks = (sandbox?.endpoints() ?? []).map(({ networkId }) => controller.network(networkId).name);
  const startedAt = deps.clock.monotonic();
  const lookup = await lookUp(deps, sandbox, to, isIpv6);
  const lookupMs = deps.clock.monotonic() - startedAt;
  const { addresses } = lookup;

  // A node has to subscribe to a network to learn who owns its addresses.
  for (const { id, subnets } of node.records.networks)
    if (subnets.some(({ subnet }) => addresses.some((address) => contains(subnet, address))))
      await node.overlay.follow(id);

  const hosts = hostsAt(deps, addresses);
  const isToHost =
    hosts.length > 0 || facts.hostAddresses().some(({ address }) => addresses.includes(address));
  const [service] = servicesAt(deps, sender, addresses).filter(
    ({ vips }) => isToHost || vips.some((vip) => addresses.includes(vip)),
  );
  const tasks = service === undefined ? new Map<Id, number>() : nodesWithTasks(node.records, service);
  const count = [...tasks.values()].reduce((sum, one) => sum + one, 0);
  const targets = addresses.flatMap((address) => {
    if (service === undefined || count < 2) return address;
    if (isToHost) return Array.from({ length: 2 * count }, () => address);
    return [address, ...backendsOf(deps, service).filter((one) => familyOf(one) === familyOf(address))];
  });
  const owners = node.records.networks.flatMap(({ id }) =>
    addresses.flatMap((address) => node.records.addresses.holderOf(id, address) ?? []),
  );

  const denial =
    sandbox && addresses.length === 0 && lookup.upstream ? nameDenial(deps, sandbox, to, sender) : undefined;

  return {
    lookup,
    ...(denial && { denial }),
    isTask: sandbox?.info().labels?.given[taskLabel] !== undefined,
    networks: networks.slice(0, limits.items),
    ...(service && {
      service: {
        name: service.name,
        isVip: !isToHost,
        tasks: count,
        prefersLocal: service.balance === "local",
      },
    }),
    targets: targets.slice(0, limits.targets),
    lookupMs,
    proxies: sender.protocol === "tcp" ? proxiesFor(await environmentOf(sandbox), to, sender.port) : [],
    nodes: [...new Set([...owners, ...tasks.keys(), ...hosts])]
      .filter((id) => node.records.node(id) !== undefined)
      .slice(0, limits.items),
  };
}

/** Describes how this node may see a round's probes: as they were sent, or after load balancing. */
export function probeBatchOf(deps: TraceDeps, round: ProbeRound) {
  const { protocol, port, probes } = round;
  const addresses = [...new Set(probes.map(({ address }) => address))];
  const services = servicesAt(deps, round, addresses);
  const published = services.flatMap(({ ports }) => ports).filter(({ hostPort }) => hostPort === port);
  return {
    protocol,
    tags: probes.map(({ tag }) => tag),
    sources: sourceAddresses(deps, round),
    addresses: [
      ...addresses,
      ...services.flatMap((service) => backendsOf(deps, { ...service, balance: "round-robin" })),
    ],
    ports: port === undefined ? [] : [port, ...published.map((one) => one.port)],
  };
}

/** Returns the addresses of the container that sends a round, as far as this node knows them. */
function sourceAddresses({ controller, node }: TraceDeps, round: ProbeRound): readonly IpAddress[] {
  if (round.node !== node.nodeRpc.own)
    return controller
      .networks()
      .flatMap(({ id }) => controller.remotes(id))
      .filter((remote) => remote.node === round.node && remote.names[0] === round.container)
      .flatMap(({ addresses }) => addresses);
  const sandbox = controller.sandboxes().find(({ containerId }) => containerId === round.container);
  const addresses = sandbox?.endpoints().flatMap((endpoint) => endpoint.record().addresses) ?? [];
  return addresses.map(({ address }) => addressPart(address));
}

/** Returns the addresses of the tasks that receive a service's new connections. */
export function backendsOf({ controller }: TraceDeps, service: VirtualService): readonly IpAddress[] {
  const serves = (backend: Backend | undefined) => backend?.service === service.id && backend.weight > 0;
  const local = controller
    .sandboxes()
    .flatMap((sandbox) => sandbox.endpoints().map((endpoint) => endpoint.record()))
    .filter(({ join }) => serves(join?.backend))
    .flatMap(({ addresses }) => addresses.map(({ address }) => addressPart(address)));
  if (service.balance === "local" && local.length > 0) return local;
  const remote = controller.remotes(service.network).filter(({ backend }) => serves(backend));
  return [...local, ...remote.flatMap(({ addresses }) => addresses)];
}

/**
 * Returns the nodes that have one of `addresses`. Falls back to all nodes on the same subnet, since node
 * records don't list every address.
 */
function hostsAt({ node }: TraceDeps, addresses: readonly IpAddress[]): readonly Id[] {
  const { nodes } = node.records;
  const known = nodes.filter((one) => addressesOf(one).some((address) => addresses.includes(address)));
  const nearby = nodes.filter(({ subnets }) =>
    subnets.some((subnet) => addresses.some((address) => contains(subnet, address))),
  );
  return (known.length > 0 ? known : nearby).map(({ id }) => id);
}
