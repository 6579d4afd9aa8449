import { checkOf, type Finding } from "../../api/index.ts";
import { etcdPort, type NodeRecords } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import { openLinkAdvice } from "../doctor/wireguard-findings.ts";
import type { ProbeChannel, ProbeReport } from "./records.ts";

/** Packet loss on one channel between two nodes. */
export interface Loss {
  readonly from: Id;
  readonly to: Id;
  readonly channel: ProbeChannel;
  /** False if both directions fail, or if the failing direction isn't known yet. */
  readonly isDirected: boolean;
}

/** Merges the nodes' reports. A report with a known direction supersedes one without. */
export function lossesOf(reports: readonly ProbeReport[]): readonly Loss[] {
  const all = reports.flatMap(({ reporter, failures }) =>
    failures.map(({ peer, channel, direction }): Loss => {
      const isOut = direction === "unknown" ? reporter < peer : direction === "out";
      return {
        from: isOut ? reporter : peer,
        to: isOut ? peer : reporter,
        channel,
        isDirected: direction !== "unknown",
      };
    }),
  );
  const directed = new Set(all.filter(({ isDirected }) => isDirected).map(pairOf));
  const known = all.filter((loss) => loss.isDirected || !directed.has(pairOf(loss)));
  return [...new Map(known.map((loss) => [`${loss.from} ${loss.to} ${loss.channel}`, loss])).values()];
}

/** Returns a direction-independent key for a loss. */
export function pairOf({ from, to, channel }: Loss): string {
  return `${[from, to].sort().join(" ")} ${channel}`;
}

type Names = Pick<NodeRecords, "node" | "fabric" | "member">;

/** Formats a channel as a firewall port, such as `4789/udp`. */
export function portText({ fabric, member }: Names, channel: ProbeChannel): string {
  const { dataPort = 0, gossipPort = 0 } = fabric ?? {};
  return {
    tunnel: `${dataPort}/udp`,
    "tunnel TCP": `TCP inside the tunnel on ${dataPort}/udp`,
    ESP: `ESP, or ${dataPort + 1}/udp inside it,`,
    "gossip UDP": `${gossipPort}/udp`,
    "gossip TCP": `${gossipPort}/tcp`,
    etcd: `${etcdPort(member?.manager.port ?? 0)}/tcp`,
    manager: `${member?.manager.port}/tcp`,
  }[channel];
}

/** Describes a loss for the user, naming the port and both nodes. */
export function lossText(names: Names, { from, to, channel, isDirected }: Loss): string {
  const ends = [from, to].map((id) => names.node(id)?.hostname ?? id);
  return `${portText(names, channel)} ${isDirected ? `from ${ends.join(" to ")}` : `between ${ends.sort().join(" and ")}`} is lost`;
}

const open = "open it in the firewalls on both nodes and between them";

/** The impact of losing each channel, and how to fix it. */
const lossAdvice = (fix: string): Readonly<Record<ProbeChannel, string>> => ({
  tunnel: `containers on these nodes do not reach each other: ${fix}; a trace between two of their containers names the rule`,
  "tunnel TCP":
    "some virtual network cards, such as VMware's, write wrong checksums there: try ethtool -K LINK tx-checksum-ip-generic off on both nodes",
  ESP: `encrypted networks do not work between these nodes: ${fix}; a trace between two of their containers names the rule`,
  "gossip UDP": `the nodes hear late of each other's containers: ${fix}`,
  "gossip TCP": `the nodes may not hear of each other's containers: ${fix}`,
  etcd: `the managers cannot agree on changes: ${fix}`,
  manager: `the node gets no tasks and no networks from this manager: ${fix}`,
});

/** Converts losses to `weft doctor` findings. */
export function lossFindings(names: Names, losses: readonly Loss[]): readonly Finding[] {
  return losses.map((loss) => ({
    ...checkOf("cluster-probes", loss.channel),
    Level: "problem",
    Found: lossText(names, loss),
    Advice: lossAdvice(names.fabric?.wireguardSubnet === undefined ? open : openLinkAdvice)[loss.channel],
  }));
}
