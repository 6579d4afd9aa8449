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
      Found: `it is being replaced, and waits for ${names || "its next step"}`,
      Advice:
        "the old certificates still count: start or remove the nodes that are off, and see to those that are named below",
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
    Found: `the replacement of the CA waits, because the node's latest certificate went to ${latest}, and a machine at ${other} has had one too`,
    Advice: `remove the node, unless weft doctor on its host finds no problem with the cluster: then run weft node update --confirm-address ${latest} ${shortId(node)}`,
  };
}
