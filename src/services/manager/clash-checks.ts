// Rejects a deploy whose networks or published ports would not work on some node. Only what the deploy adds is
// checked, so that an existing conflict never blocks a redeploy. Nor does a node that is drained or doesn't respond.

import { isGlobal, type ServicePort, type ServiceSpec } from "../../api/index.ts";
import {
  type ClusterNetworkRequest,
  type ClusterNode,
  networkTable,
  nodeTable,
} from "../../cluster/index.ts";
import { deepEqual, groupBy, type Id, stackLabel, unlessError, WeftError } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { isSizeOnly, parseNetworkConfig } from "../../network/ipam/index.ts";
import { mergeExposed } from "../../network/ports/index.ts";
import { type Clash, clashRpc, composeDown } from "../model/clashes.ts";
import { type ServiceRecord, serviceTable } from "../model/records.ts";
import { meshPortOf, publishedText, withCanonicalAddress } from "../scheduler/allocate-ports.ts";
import { possibleNodes, viewOf } from "../storage/pins.ts";
import type { StackProblems } from "./stack-problems.ts";

/** Leaves room for an engine to time out. */
const idleMs = 15_000;

export interface PortClash extends Clash {
  readonly service: string;
  readonly port: ServicePort;
  readonly node: Id;
  readonly hostname: string;
}

/** Asks the nodes about a stack. Adds its network clashes to `problems`, and returns its port clashes. */
export async function surveyClashes(
  { manager: { store }, nodeRpc }: ClusterNode,
  stack: {
    readonly name: string;
    readonly networks: readonly ClusterNetworkRequest[];
    readonly services: readonly ServiceSpec[];
  },
  problems: StackProblems,
): Promise<readonly PortClash[]> {
  const deployed = serviceTable
    .list(store)
    .flatMap(({ spec }) => (spec.Labels[stackLabel] === stack.name ? spec : []));
  const ports = stack.services.flatMap((spec) =>
    addedPorts(spec, deployed).map((port) => ({ service: spec.Name, port })),
  );
  const created = stack.networks
    .filter(({ name }) => !networkTable.list(store).some((network) => network.name === name))
    .map(({ name, ipv6, subnets }) => {
      const parse = () => parseNetworkConfig({ enableIpv4: true, enableIpv6: ipv6, subnets });
      const pools = unlessError("INVALID_IPAM_CONFIG", parse) ?? []; // reported when the network is created
      return { name, subnets: pools.flatMap(({ subnet }) => (subnet && !isSizeOnly(subnet) ? subnet : [])) };
    });
  // Creating an external network doesn't check the nodes, so its first service has to.
  const used = serviceTable.list(store).flatMap(({ spec }) => networksOf(spec));
  const external = [...new Set(stack.services.flatMap(networksOf))].filter(
    (name) => !used.includes(name) && !created.some((network) => network.name === name),
  );
  const networks = [...created, ...external.map((name) => ({ name, subnets: [] }))];
  if (ports.length + networks.length === 0) return [];

  const nodes = nodeTable.list(store).flatMap(({ id, availability }) => (availability === "drain" ? [] : id));
  const request = { stack: stack.name, networks, ports: ports.map(({ port }) => meshPortOf(port)) };
  const clashes: PortClash[] = [];
  for (const { node, hostname, items } of await nodeRpc.collect(clashRpc, request, { nodes, idleMs }))
    for (const clash of items) {
      const { kind, at, holder, project } = clash;
      const [network, port] = kind === "name" || kind === "subnet" ? [networks[at]] : [undefined, ports[at]];
      if (port !== undefined) clashes.push({ ...clash, ...port, node, hostname });
      if (network === undefined) continue;
      const remedy = `${project ? composeDown(project, hostname) : "Remove that network"}, or use a different ${kind}`;
      const problem =
        kind === "name"
          ? new WeftError(
              "NETWORK_EXISTS",
              `${holder} on ${hostname} already has a network with this name. ${remedy}`,
            )
          : new WeftError("POOL_OVERLAP", `its subnet overlaps ${holder} on ${hostname}. ${remedy}`);
      problems.add("network", network.name, problem);
    }
  return clashes;
}

function networksOf({ Container }: ServiceSpec): readonly string[] {
  return Container.Networks.map(({ Network }) => Network);
}

/** Returns the fixed ports of a service that its stack doesn't publish on the same nodes yet. */
function addedPorts(
  { Name, Ports, Constraints }: ServiceSpec,
  deployed: readonly ServiceSpec[],
): readonly ServicePort[] {
  // On the host's network, the previous version looks like any other process.
  if (deployed.some((spec) => spec.Name === Name && spec.Container.NetworkMode === "host")) return [];
  const covers = (spec: ServiceSpec, port: ServicePort) => (own: ServicePort) =>
    publishedText(own) === publishedText(port) &&
    (own.Mode === "ingress" || (port.Mode === "host" && deepEqual(spec.Constraints, Constraints)));
  return Ports.flatMap((port) => unlessError("INVALID_PORT", () => withCanonicalAddress(port)) ?? []).filter(
    (port) => port.Published !== 0 && !deployed.some((spec) => spec.Ports.some(covers(spec, port))),
  );
}

/** Adds PORT_IN_USE for each holder of a service's ports. A host-mode port only matters where its tasks can run. */
export function checkPortClashes(
  reader: StoreReader,
  service: ServiceRecord,
  clashes: readonly PortClash[],
  problems: StackProblems,
): void {
  const { Name, Replicas } = service.spec;
  const own = clashes.filter((clash) => clash.service === Name);
  if (own.length === 0) return;
  const [view, nodes] = [viewOf(reader), nodeTable.list(reader)];
  const slots = Array.from({ length: Replicas }, (_, at) => possibleNodes(view, nodes, service, at + 1));
  const hosts = new Set(slots.flat().map(({ id }) => id));
  // The scheduler keeps tasks with the same host-mode port apart, provided that enough nodes are left.
  const free = [...hosts].filter((node) => !own.some((clash) => clash.node === node));
  const lacksRoom = isGlobal(service.spec) || free.length < Replicas;
  const found = own.filter(({ kind, port, node }) =>
    // allocatePorts() reports a routing mesh port that another service has.
    port.Mode === "ingress" ? kind !== "task" : hosts.has(node) && (kind !== "task" || lacksRoom),
  );
  for (const same of groupBy(found, ({ node, holder }) => `${node} ${holder}`).values()) {
    const [{ hostname, holder, project }] = same;
    const list = mergeExposed(same.map(({ port }) => `${port.Published}/${port.Protocol}`)).join(", ");
    const remedy = project ? composeDown(project, hostname) : "Free the port";
    const message = `port ${list} is in use on ${hostname} by ${holder}. ${remedy}, or publish a different port`;
    problems.add("service", Name, new WeftError("PORT_IN_USE", message));
  }
}
