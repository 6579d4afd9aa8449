import { fileURLToPath } from "node:url";
import { findProgram, runProgram } from "../../test/support/peers/programs.ts";
import { quantile } from "../measure.ts";
import type { TrafficPath } from "../peers/lan.ts";
import { requestRate } from "../peers/traffic.ts";
import { DatagramSender } from "./datagram-cost.ts";
import { type ElementCount, echoPort, elementCounts, type PortHost, withTwoHosts } from "./two-hosts.ts";

/** One measurement, taken on a host with 10 published ports and on one with 10,000. */
export interface PacketCostRow {
  readonly what: string;
  readonly unit: "per second" | "µs";
  /** Medians across rounds. */
  readonly figures: Readonly<Record<ElementCount, number>>;
  /** Cost with 10,000 ports divided by cost with 10, as the median across rounds. */
  readonly cost: number;
}

type PathName = keyof PortHost["ways"];

const pathNames = {
  published: "through a published port",
  outward: "outbound from a sandbox",
} as const satisfies Readonly<Record<PathName, string>>;

const rates: readonly (readonly [what: string, measure: (path: TrafficPath) => Promise<number>])[] = [
  ["TCP requests, 32 connections", (path) => requestRate(path, true)],
  ["TCP connections, 32 at a time", (path) => requestRate(path, false)],
  ["UDP round trips, 32 at a time", roundTripRate],
];

/** Duration of each rate measurement. */
const seconds = 2;
/** Multipliers for the number of rounds. Datagrams are cheap to time, so they get many more rounds. */
const [firstRounds, knownRounds] = [10, 100];

/** Compares per-packet cost on hosts with 10 and 10,000 published ports. */
export async function packetCost(rounds: number): Promise<readonly PacketCostRow[]> {
  for (const name of ["ip", "wrk", "conntrack"]) findProgram(name); // fail fast: the run takes minutes
  return withTwoHosts(async (hosts) => {
    const rows: PacketCostRow[] = [];
    for (const direction of ["published", "outward"] as const) {
      rows.push(...(await datagramRows(hosts, direction, rounds)));
      for (const [what, measure] of rates) {
        const results = await interleave(hosts, rounds, async ({ netns, ways }) => {
          await runProgram(netns.path, "conntrack", ["--flush"]);
          return measure(ways[direction]);
        });
        rows.push(rowOf(`${what}, ${pathNames[direction]}`, "per second", results));
      }
    }
    return rows;
  });
}

async function datagramRows(
  hosts: readonly PortHost[],
  direction: PathName,
  rounds: number,
): Promise<readonly PacketCostRow[]> {
  const senders = new Map(hosts.map(({ count, ways }) => [count, DatagramSender.open(ways[direction])]));
  const of = ({ count }: PortHost) => {
    const sender = senders.get(count);
    if (sender === undefined) throw new Error(`no sender for ${count} elements`);
    return sender;
  };
  try {
    const known = await interleave(hosts, rounds * knownRounds, (host) => of(host).known());
    const first = await interleave(hosts, rounds * firstRounds, (host) => of(host).first());
    return [
      rowOf(`datagram on an established flow, ${pathNames[direction]}`, "µs", known),
      rowOf(`first datagram of a flow, ${pathNames[direction]}`, "µs", first),
    ];
  } finally {
    for (const sender of senders.values()) sender.close();
  }
}

/** One round's results, keyed by the number of published ports. */
type Round = Readonly<Record<ElementCount, number>>;

/** Measures each host `rounds` times after a warm-up round, reversing the order after each round. */
async function interleave(
  hosts: readonly PortHost[],
  rounds: number,
  measure: (host: PortHost) => number | Promise<number>,
): Promise<readonly Round[]> {
  const order = [...hosts];
  const results: Round[] = [];
  for (let round = 0; round <= rounds; round++) {
    const figures = { 10: 0, 10000: 0 };
    for (const host of order) figures[host.count] = await measure(host);
    if (round > 0) results.push(figures);
    order.reverse();
  }
  return results;
}

function rowOf(what: string, unit: PacketCostRow["unit"], results: readonly Round[]): PacketCostRow {
  const median = (of: (round: Round) => number) => quantile(results.map(of), 0.5);
  const [few, many] = elementCounts;
  return {
    what,
    unit,
    figures: { 10: median((figures) => figures[few]), 10000: median((figures) => figures[many]) },
    cost: median((figures) => (unit === "µs" ? figures[many] / figures[few] : figures[few] / figures[many])),
  };
}

async function roundTripRate({ client, address }: TrafficPath): Promise<number> {
  const program = fileURLToPath(new URL("./udp-round-trips.js", import.meta.url));
  const args = [program, address, String(echoPort), String(seconds)];
  const rate = Number(await runProgram(client, process.execPath, args));
  if (!(rate > 0)) throw new Error(`no UDP reply from ${address}`);
  return rate;
}
