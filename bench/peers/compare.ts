import { withNetns } from "../../test/support/netns-fixture.ts";
import { findProgram, ownNetns, runProgram } from "../../test/support/peers/programs.ts";
import { networkRows, portRows } from "./control-rows.ts";
import { dockerPeer } from "./docker-peer.ts";
import { lanAddresses, lanNames, setUpLan } from "./lan.ts";
import type { BenchHosts } from "./peer.ts";
import type { ComparisonRow } from "./row.ts";
import { weftPeer } from "./weft-peer.ts";

/** The benchmarks that compare weft with other implementations. */
export const comparisonParts = ["networks", "ports"] as const;

export type ComparisonPart = (typeof comparisonParts)[number];

export interface Comparison {
  /** The version reported by each implementation. */
  readonly versions: Readonly<Record<string, string>>;
  readonly rows: readonly ComparisonRow[];
}

/** Benchmarks weft against dockerd, each in its own host namespace on a shared LAN. */
export async function compare(parts: ReadonlySet<string>, rounds: number): Promise<Comparison> {
  for (const program of ["ip", "dockerd"]) findProgram(program); // fail fast: the run takes minutes
  return withNetns(lanNames, async (namespaces) => {
    setUpLan(namespaces);
    const docker = await dockerPeer(namespaces.docker.path);
    try {
      const weft = await weftPeer(namespaces.weft.path);
      try {
        const client = namespaces.client.path;
        const hosts: BenchHosts = new Map([
          ["weft", { peer: weft, path: { client, address: lanAddresses.weft } }],
          ["dockerd", { peer: docker, path: { client, address: lanAddresses.docker } }],
        ]);
        return { versions: await versionsOf(hosts), rows: await rowsOf(parts, rounds, hosts) };
      } finally {
        await weft.close();
      }
    } finally {
      await docker.close();
    }
  });
}

async function versionsOf(hosts: BenchHosts): Promise<Readonly<Record<string, string>>> {
  const peers = [...hosts.values()].map(({ peer }) => [peer.name, peer.version]);
  return { ...Object.fromEntries(peers), kernel: (await runProgram(ownNetns, "uname", ["-r"])).trim() };
}

async function rowsOf(
  parts: ReadonlySet<string>,
  rounds: number,
  hosts: BenchHosts,
): Promise<readonly ComparisonRow[]> {
  const rows: ComparisonRow[] = [];
  // These operations are fast, so run more rounds.
  if (parts.has("networks")) rows.push(...(await networkRows(hosts, rounds * 4)));
  if (parts.has("ports")) rows.push(...(await portRows(hosts, rounds)));
  return rows;
}
