import { defineFindings, type Finding } from "../../api/index.ts";
import type { AwaitedNode, TwoAddresses } from "../../cluster/index.ts";
import { type Id, shortId } from "../../core/index.ts";

const finding = defineFindings({
  "cluster-ca/rotating": (a: { nodes: readonly string[] }) => [
    "warning",
    `CA rotation is in progress, waiting for ${a.nodes.join(", ") || "the next step"}`,
    "the old certificates are still trusted. Start or remove offline nodes, and fix any node problems listed below",
  ],
  "cluster-node-identity/two-addresses": (a: { node: Id; latest: string; other: string }) => [
    "problem",
    `CA rotation is blocked because certificates for this node were issued to two addresses, ${a.latest} (most recent) and ${a.other}`,
    `run weft doctor on that node. If it reports no cluster problems, run weft node update --confirm-address ${a.latest} ${shortId(a.node)}; otherwise, remove the node`,
  ],
});

/** Reports what is blocking a CA rotation. Stolen certificates stay valid until it completes. */
export function caFindings(awaited: readonly AwaitedNode[] | undefined): readonly Finding[] {
  if (awaited === undefined) return [];
  const names = awaited.map(({ node }) => node.hostname);
  return [
    finding("cluster-ca/rotating", "", { nodes: names }),
    ...awaited.flatMap(({ node, addresses }): Finding[] =>
      addresses === undefined ? [] : [twoAddressesFinding(node.id, addresses, node.hostname)],
    ),
  ];
}

/** Explains why a node seen at two addresses blocks a CA rotation, and how to resolve it. */
export function twoAddressesFinding(node: Id, { latest, other }: TwoAddresses, hostname = ""): Finding {
  return finding("cluster-node-identity/two-addresses", hostname, { node, latest, other });
}
