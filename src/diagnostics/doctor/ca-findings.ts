import { defineFindings, type Finding } from "../../api/index.ts";

const finding = defineFindings({
  "cluster-ca/rotating": (a: { nodes: readonly string[] }) => [
    "warning",
    `CA rotation is in progress, waiting for ${a.nodes.join(", ") || "the next step"}`,
    "the old certificates are still trusted. Start or remove offline nodes, and fix any node problems listed below",
  ],
});

/** Reports what is blocking a CA rotation. Stolen certificates stay valid until it completes. */
export function caFindings(awaited: readonly string[] | undefined): readonly Finding[] {
  return awaited === undefined ? [] : [finding("cluster-ca/rotating", "", { nodes: awaited })];
}
