import { once } from "node:events";
import { until } from "../../e2e/until.ts";
import { setSysctl } from "../../e2e/uplink.ts";
import { bindUdp } from "../../network/ports/netns-sockets.ts";
import type { NamedNetns } from "../../support/named-netns.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { hopTable } from "./hop-table.ts";
import { journeyOf, type Traversal, vxlanPort } from "./journey.ts";
import { clientPort, type NetnsName, type Topology } from "./topology.ts";
import { Tracer } from "./tracer.ts";

/** A test datagram and its expected outcome. */
export interface PathScenario {
  readonly from: NetnsName;
  /** The source address. By default the kernel chooses one. */
  readonly source?: string;
  readonly to: readonly [address: string, port: number];
  readonly message?: Buffer;
  readonly ends: "replied" | "dropped";
  /** Whether bridged frames traverse the IP hooks. Defaults to true, matching br_netfilter's default. */
  readonly bridgeNetfilter?: boolean;
  /** Modifies the topology for this scenario and all later ones. */
  readonly before?: (topology: Topology) => Promise<void>;
}

/** Ports that packet-path.md shows by number. Other ports are ephemeral and shown as "any". */
export const namedPorts: ReadonlySet<number> = new Set([53, 80, 8080, 8081, 61053, clientPort, vxlanPort]);

/** How long to wait for a reply. Only a failing scenario waits this long. */
const timeoutMs = 10_000;

/** Runs the scenarios in order and returns a Markdown hop table for each, keyed by name. */
export async function traceScenarios(
  topology: Topology,
  scenarios: Readonly<Record<string, PathScenario>>,
): Promise<ReadonlyMap<string, string>> {
  const tables = new Map<string, string>();
  const tracers: Tracer[] = [];
  try {
    for (const [name, scenario] of Object.entries(scenarios)) {
      try {
        if (scenario.before !== undefined || tracers.length === 0) {
          await scenario.before?.(topology);
          // Restart the tracers, because nft can't resolve rules added after it started.
          await stopAll(tracers);
          for (const place of topology.places.values()) tracers.push(await Tracer.start(place));
        }
        tables.set(name, await traceScenario(topology, tracers, scenario));
      } catch (cause) {
        throw new Error(`scenario "${name}" failed`, { cause });
      }
    }
    return tables;
  } finally {
    await stopAll(tracers);
  }
}

export async function stopAll(tracers: Tracer[]): Promise<void> {
  await Promise.all(tracers.splice(0).map((tracer) => tracer.stop()));
}

async function traceScenario(
  topology: Topology,
  tracers: readonly Tracer[],
  scenario: PathScenario,
): Promise<string> {
  const { host, places, links } = topology;
  const [from, netns] = [places.get(scenario.from), places.get("host")];
  if (from === undefined || netns === undefined) throw new Error(`unknown namespace ${scenario.from}`);
  for (const name of ["bridge-nf-call-iptables", "bridge-nf-call-ip6tables"])
    setSysctl(host.netns, `net/bridge/${name}`, (scenario.bridgeNetfilter ?? true) ? "1" : "0");
  // A leftover conntrack entry would change how the packet is handled.
  for (const place of new Set([from, netns])) await runProgram(place.path, "conntrack", ["--flush"]);
  return hopTable(await followDatagram(from, scenario, tracers), { links, ports: namedPorts });
}

type Datagram = Omit<PathScenario, "from" | "bridgeNetfilter" | "before">;

/** Sends a datagram and returns its forward and return paths through the traced namespaces. */
export async function followDatagram(
  from: NamedNetns,
  datagram: Datagram,
  tracers: readonly Tracer[],
): Promise<readonly Traversal[]> {
  await Promise.all(tracers.map((tracer) => tracer.clear()));
  await send(from, datagram, tracers);
  const seen = new Map(
    await Promise.all(tracers.map(async (tracer) => [tracer.place.name, await tracer.visits()] as const)),
  );
  return journeyOf(from.name, seen);
}

/** Resolves once the datagram has got a reply or been dropped, whichever is expected. */
async function send(
  from: NamedNetns,
  { to: [address, port], source, message = Buffer.from("hello"), ends }: Datagram,
  tracers: readonly Tracer[],
): Promise<void> {
  await using socket = await bindUdp(from, source ?? (address.includes(":") ? "::" : "0.0.0.0"), clientPort);
  const replied = once(socket, "message", { signal: AbortSignal.timeout(timeoutMs) });
  replied.catch(() => {}); // not awaited when a drop is expected
  socket.send(message, port, address);
  if (ends === "replied") await replied;
  else await until("the datagram is dropped", () => tracers.some(({ sawDrop }) => sawDrop));
}
