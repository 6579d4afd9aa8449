import { checkOf, type Finding } from "../../api/index.ts";
import type { AwaitedNode, TwoAddresses } from "../../cluster/index.ts";
import { type Id, shortId } from "../../core/index.ts";

/** Reports what is blocking a CA rotation. Stolen certificates stay valid until it completes. */
export function caFindings(awaited: readonly AwaitedNode[] | undefined): readonly Finding[] {
  if (awaited === undefined) return [];
  const names = awaited.map(({ node }) => node.hostname).join(", ");
  return [
    {
      ...checkOf("cluster-ca"),
      Level: "warning",
      Found: `CA rotation is in progress, waiting for ${names || "the next step"}`,
      Advice:
        "the old certificates are still trusted. Start or remove offline nodes, and fix any node problems listed below",
    },
    ...awaited.flatMap(({ node, addresses }): Finding[] =>
      addresses === undefined
        ? []
        : [
            {
              ...checkOf("cluster-node-identity", node.hostname),
              Level: "problem",
              ...twoAddressesFinding(node.id, addresses),
            },
          ],
    ),
  ];
}

/** Explains why a node seen at two addresses blocks a CA rotation, and how to resolve it. */
export function twoAddressesFinding(
  node: Id,
  { latest, other }: TwoAddresses,
): Pick<Finding, "Found" | "Advice"> {
  return {
    Found: `CA rotation is blocked because certificates for this node were issued to two addresses, ${latest} (most recent) and ${other}`,
    Advice: `run weft doctor on that node. If it reports no cluster problems, run weft node update --confirm-address ${latest} ${shortId(node)}; otherwise, remove the node`,
  };
}
