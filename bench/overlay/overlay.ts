import { withNetns } from "../../test/support/netns-fixture.ts";
import { findProgram } from "../../test/support/peers/programs.ts";
import type { Comparison } from "../peers/compare.ts";
import { type ComparisonRow, type Contestant, Samples } from "../peers/row.ts";
import { withDockerHosts } from "./docker-hosts.ts";
import { addSwitch, type OverlayHosts } from "./hosts.ts";
import { startTimes } from "./names.ts";
import { withWeftHosts } from "./weft-hosts.ts";

export const overlayPart = "overlay";

/** Compares container startup on a weft overlay network and a Docker Swarm overlay network. */
export async function overlay(rounds: number): Promise<Comparison> {
  for (const program of ["ip", "docker", "dockerd"]) findProgram(program); // fail fast: the run takes minutes
  const versions: Record<string, string> = {};
  const rows: ComparisonRow[] = [];
  await withNetns(["wires", "docker1", "docker2"], async ({ wires, docker1, docker2 }) => {
    addSwitch(wires);
    await withWeftHosts(wires, 3, (weft) =>
      withDockerHosts(wires, [docker1, docker2], 5, async (dockerd) => {
        Object.assign(versions, { weft: weft.version, dockerd: dockerd.version });
        const all = new Map<Contestant, OverlayHosts>([
          ["weft", weft],
          ["dockerd", dockerd],
        ]);
        rows.push(...(await startRows(all, rounds * 4)));
      }),
    );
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
    const times = await startTimes(hosts, `box${round}`);
    if (round === 0) continue;
    returned.add(who, times.returned);
    answered.add(who, times.answered);
  }
  return [returned.row(), answered.row()];
}

/** Yields each implementation once per round, reversing the order each time. Round 0 is a warm-up. */
function* interleave<T>(all: ReadonlyMap<Contestant, T>, rounds: number): Iterable<[number, Contestant, T]> {
  const order = [...all];
  for (let round = 0; round <= rounds; round++) {
    for (const [who, target] of order) yield [round, who, target];
    order.reverse();
  }
}
