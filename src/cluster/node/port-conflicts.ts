import { WeftError } from "../../core/index.ts";
import type { HostFacts } from "../../linux/facts/index.ts";

type PortFacts = Pick<HostFacts, "udpPortUsers" | "tcpPortUsers">;

const settings = ["manager", "gossip", "data"] as const;
type Setting = (typeof settings)[number];
type ClusterPorts = Readonly<Record<Setting, number>>;

/** Docker Swarm's ports, which are also weft's defaults. */
const swarmPorts: ClusterPorts = { manager: 2377, gossip: 7946, data: 4789 };
/** The distance between the alternatives that are tried for a port. */
const portStep = 10;

/**
 * Throws PORT_IN_USE, listing every conflict, if this host can't create a cluster on `ports`. The error's
 * `flags` detail holds `cluster init` options that avoid them.
 */
export function checkInitPorts(facts: PortFacts, ports: ClusterPorts, listenHost: string): void {
  const conflicts = describeConflicts(facts, ports);
  if (conflicts === undefined) return;
  const flags = alternativeFlags(facts, ports, listenHost);
  throw new WeftError("PORT_IN_USE", `cannot create the cluster: ${conflicts}`, { details: { flags } });
}

/** Throws PORT_IN_USE, listing every conflict with those of the cluster's ports that are known so far. */
export function checkJoinPorts(facts: PortFacts, ports: Partial<ClusterPorts>): void {
  const conflicts = describeConflicts(facts, ports);
  if (conflicts === undefined) return;
  const flags = alternativeFlags(facts, { ...swarmPorts, ...ports }, "0.0.0.0");
  throw new WeftError(
    "PORT_IN_USE",
    `cannot join the cluster: ${conflicts}. All nodes use the same ports, so free them on this host, or recreate the cluster with weft cluster init ${flags.join(" ")}`,
  );
}

function describeConflicts(facts: PortFacts, ports: Partial<ClusterPorts>): string | undefined {
  const conflicts = settings.flatMap((setting) => {
    const port = ports[setting];
    return port === undefined ? [] : conflictsOf(facts, setting, port);
  });
  if (conflicts.length === 0) return undefined;
  const isSwarm = runsSwarm(facts) && settings.some((setting) => ports[setting] === swarmPorts[setting]);
  const hint = isSwarm ? ". The likely owner is Docker Swarm, which uses ports 2377, 7946 and 4789" : "";
  return conflicts.join(", ") + hint;
}

function conflictsOf(facts: PortFacts, setting: Setting, first: number): readonly string[] {
  const tcp = (port: number) => ({ name: `${port}/tcp`, users: facts.tcpPortUsers(port) });
  const udp = (port: number) => ({ name: `${port}/udp`, users: facts.udpPortUsers(port) });
  // etcd and encrypted networks use the port after the manager port and the data path port.
  const sockets = {
    manager: () => [tcp(first), tcp(first + 1)],
    gossip: () => [tcp(first), udp(first)],
    data: () => [udp(first), udp(first + 1)],
  }[setting]();
  return sockets
    .filter(({ users }) => users.length > 0)
    .map(({ name, users }) => `port ${name} is in use by ${users.join(" and ")}`);
}

/** The gossip port is the only one that every Swarm node listens on at all times. */
function runsSwarm(facts: PortFacts): boolean {
  return facts.tcpPortUsers(swarmPorts.gossip).length > 0;
}

/** Returns options for the ports that must change. Swarm's ports are avoided even if it hasn't bound them. */
function alternativeFlags(facts: PortFacts, ports: ClusterPorts, listenHost: string): readonly string[] {
  const reserved = runsSwarm(facts) ? Object.values(swarmPorts) : [];
  const prefixes = {
    manager: `--listen-addr=${listenHost.includes(":") ? `[${listenHost}]` : listenHost}:`,
    gossip: "--gossip-port=",
    data: "--data-path-port=",
  };
  return settings.flatMap((setting) => {
    let port = ports[setting];
    while (reserved.includes(port) || conflictsOf(facts, setting, port).length > 0) port += portStep;
    return port === ports[setting] ? [] : prefixes[setting] + port;
  });
}
