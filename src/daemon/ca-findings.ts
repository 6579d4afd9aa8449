import type { Finding } from "../api/index.ts";
import type { AwaitedNode, Move } from "../cluster/index.ts";
import { type Id, shortId } from "../core/index.ts";

/** Returns what a replacement of the CA waits for. A stolen certificate counts until the replacement has ended. */
export function caFindings(awaited: readonly AwaitedNode[] | undefined): readonly Finding[] {
  if (awaited === undefined) return [];
  const Check = "cluster: CA";
  const names = awaited.map(({ node }) => node.hostname).join(", ");
  return [
    {
      Check,
      Level: "warning",
      Found: `it is being replaced, and waits for ${names || "its next step"}`,
      Advice: "the old certificates still count: start the nodes that it waits for, or remove them",
    },
    ...awaited.flatMap(({ node, move }): Finding[] =>
      move === undefined
        ? []
        : [{ Check: `${Check}: node ${node.hostname}`, Level: "problem", ...moveFinding(node.id, move) }],
    ),
  ];
}

/** Says why a node's move holds up a replacement of the CA, and what a user can do. */
export function moveFinding(node: Id, { from, to }: Move): Pick<Finding, "Found" | "Advice"> {
  return {
    Found: `the replacement of the CA waits, because a machine at ${to} has renewed the certificate that went to ${from}`,
    Advice: `remove the node, unless you know that it has moved there: then run weft node update --moved-to ${to} ${shortId(node)}`,
  };
}
