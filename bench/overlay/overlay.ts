import { withNetns } from "../../test/support/netns-fixture.ts";
import { findProgram, type RunningProgram } from "../../test/support/peers/programs.ts";
import type { Comparison } from "../peers/compare.ts";
import type { TrafficPath } from "../peers/lan.ts";
import { type ComparisonRow, type Contestant, Samples } from "../peers/row.ts";
import { requestRate, startServers, streamRate } from "../peers/traffic.ts";
import { withDockerHosts } from "./docker-hosts.ts";
import { addSwitch, type OverlayHosts } from "./hosts.ts";
import { startTimes } from "./names.ts";
import { PacketBench } from "./packets.ts";
import { setUpPlainHosts } from "./plain-hosts.ts";
import { withWeftHosts } from "./weft-hosts.ts";

export const overlayPart = "overlay";

/** Compares a weft overlay, a Docker Swarm overlay and manually configured VXLAN. */
export async function overlay(rounds: number): Promise<Comparison> {
  for (const program of ["ip", "docker", "dockerd", "iperf3", "wrk"]) findProgram(program); // fail fast: the run takes minutes
  const versions: Record<string, string> = {};
  const rows: ComparisonRow[] = [];
  const names = ["wires", "docker1", "docker2", "plain1", "plain2", "box1", "box2"] as const;
  await withNetns(names, async ({ wires, docker1, docker2, plain1, plain2, box1, box2 }) => {
    addSwitch(wires);
    const [one, two] = [
      { host: plain1, container: box1 },
      { host: plain2, container: box2 },
    ];
    const kernel = setUpPlainHosts(wires, [one, two], 1);
    await withWeftHosts(wires, 3, (weft) =>
      withDockerHosts(wires, [docker1, docker2], 5, async (dockerd) => {
        Object.assign(versions, { weft: weft.version, dockerd: dockerd.version });
        const all = new Map<Contestant, OverlayHosts>([
          ["weft", weft],
          ["dockerd", dockerd],
          ["kernel", kernel],
        ]);
        rows.push(...(await startRows(all, rounds * 4)), ...(await trafficRows(all, rounds)));
      }),
    );
  });
  return { versions, rows };
}

export const lanOverlayPart = "lan-overlay";

/**
 * Compares unicast performance on overlay networks with and without `-o lan`. The two networks use separate
 * hosts, because the firewall rules for `lan` slow down every bridge on a host.
 */
export async function lanOverlay(rounds: number): Promise<Comparison> {
  for (const program of ["ip", "iperf3", "wrk"]) findProgram(program);
  const versions: Record<string, string> = {};
  const rows: ComparisonRow[] = [];
  await withNetns(["wires"], async ({ wires }) => {
    addSwitch(wires);
    await withWeftHosts(wires, 1, (plain) => {
      const measure = async (lan: OverlayHosts) => {
        versions.weft = lan.version;
        const all = new Map<Contestant, OverlayHosts>([
          ["weft", lan],
          ["no -o lan", plain],
        ]);
        rows.push(...(await trafficRows(all, rounds)));
      };
      return withWeftHosts(wires, 3, measure, ["-o", "lan"]);
    });
  });
  return { versions, rows };
}

/** Measures container start time, and the time until its name resolves on the other host. */
async function startRows(
  all: ReadonlyMap<Contestant, OverlayHosts>,
  rounds: number,
): Promise<readonly ComparisonRow[]> {
  const returned = new Samples("`run -d`, until it returns", "ms");
  const answered = new Samples("`run -d`, until the name resolves on the other host", "ms");
  for (const [round, who, hosts] of interleave(all, rounds)) {
    if (hosts.commands === undefined) continue;
    const times = await startTimes(hosts, hosts.commands, `box${round}`);
    if (round === 0) continue;
    returned.add(who, times.returned);
    answered.add(who, times.answered);
  }
  return [returned.row(), answered.row()];
}

/** Measures throughput and latency between containers on different hosts. */
async function trafficRows(
  all: ReadonlyMap<Contestant, OverlayHosts>,
  rounds: number,
): Promise<readonly ComparisonRow[]> {
  const servers: RunningProgram[] = [];
  const paths = new Map<Contestant, TrafficPath & { readonly packets: PacketBench }>();
  try {
    for (const [who, hosts] of all) {
      servers.push(...(await startServers(hosts.serverNetns)));
      const path = { client: hosts.clientNetns, address: hosts.address };
      paths.set(who, { ...path, packets: new PacketBench(hosts) });
    }
    return [
      await trafficRow(paths, rounds * 2, new Samples("one TCP stream", "Gbit/s"), streamRate),
      await trafficRow(paths, rounds * 10, new Samples("32-byte datagrams", "per second"), ({ packets }) =>
        packets.datagramRate(),
      ),
      await trafficRow(paths, rounds * 10, new Samples("TCP round trip", "µs"), ({ packets }) =>
        packets.requestTime(),
      ),
      await trafficRow(paths, rounds * 2, new Samples("requests, 32 connections", "per second"), (path) =>
        requestRate(path, true),
      ),
    ];
  } finally {
    for (const { packets } of paths.values()) packets.close();
    await Promise.all(servers.map((one) => one.stop()));
  }
}

async function trafficRow<T>(
  paths: ReadonlyMap<Contestant, T>,
  rounds: number,
  samples: Samples,
  measure: (target: T) => number | Promise<number>,
): Promise<ComparisonRow> {
  for (const [round, who, target] of interleave(paths, rounds)) {
    const figure = await measure(target);
    if (round > 0) samples.add(who, figure);
  }
  return samples.row();
}

/** Yields each implementation once per round, reversing the order each time. Round 0 is a warm-up. */
function* interleave<T>(all: ReadonlyMap<Contestant, T>, rounds: number): Iterable<[number, Contestant, T]> {
  const order = [...all];
  for (let round = 0; round <= rounds; round++) {
    for (const [who, target] of order) yield [round, who, target];
    order.reverse();
  }
}
