import { contains, type Id, type IpAddress } from "../../../core/index.ts";
import { nodesWithTasks } from "../../../services/index.ts";
import { limits } from "../evidence.ts";
import type { Sender, TraceTarget } from "../rpcs.ts";
import { lookUp } from "./lookup.ts";
import { nameDenial } from "./policy-decisions.ts";
import { assignTags } from "./probe.ts";
import { netnsOf, servicesAt, type TraceDeps } from "./trace-deps.ts";

/**
 * Resolves the target as the sender would and plans the probes. Services are load balanced round-robin, so a
 * service gets two probes per task. Throws SANDBOX_NOT_FOUND.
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
  const lookup = await lookUp(deps, sandbox, to, isIpv6);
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
  const copies = count > 1 && addresses.length === 1 ? Math.min(limits.probes, 2 * count) : 1;
  const targets = addresses.flatMap((address) => Array.from({ length: copies }, () => address));
  const owners = node.records.networks.flatMap(({ id }) =>
    addresses.flatMap((address) => node.records.addresses.holderOf(id, address) ?? []),
  );

  const denial =
    sandbox && addresses.length === 0 && lookup.upstream ? nameDenial(deps, sandbox, to, sender) : undefined;

  return {
    lookup,
    ...(denial && { denial }),
    networks: networks.slice(0, limits.items),
    ...(service && {
      service: {
        name: service.name,
        isVip: !isToHost,
        tasks: count,
        prefersLocal: service.balance === "local",
      },
    }),
    ...assignTags(netnsOf(deps, sender), sender, targets, deps.random),
    nodes: [...new Set([...owners, ...tasks.keys(), ...hosts])]
      .filter((id) => node.records.node(id) !== undefined)
      .slice(0, limits.items),
  };
}

/**
 * Returns the nodes that have one of `addresses`. Falls back to all nodes on the same subnet, since node
 * records don't list every address.
 */
function hostsAt({ node }: TraceDeps, addresses: readonly IpAddress[]): readonly Id[] {
  const { nodes } = node.records;
  const known = nodes.filter(({ address, vtep }) => addresses.includes(address) || addresses.includes(vtep));
  const nearby = nodes.filter(({ subnets }) =>
    subnets.some((subnet) => addresses.some((address) => contains(subnet, address))),
  );
  return (known.length > 0 ? known : nearby).map(({ id }) => id);
}
