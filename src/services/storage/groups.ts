// Finds the replicas that must run on one node, because they have files in common.

import { groupBy } from "../../core/index.ts";
import { isPath, overlaps, type Service } from "./mounts.ts";

/** One replica's need for a volume or directory. */
export interface Need {
  readonly service: Service;
  readonly slot: number;
  readonly source: string;
  readonly isWriter: boolean;
  /** Set if the records pin a reader, although its writer may have no replicas. */
  readonly isPinned?: boolean;
}

/**
 * Groups the needs that a replica or written storage connects, directly or indirectly. Leaves out read-only paths
 * that nothing writes to. Replicas that only read a volume may each have their own copy, so it doesn't connect them.
 */
export function groupNeeds<N extends Need>(needs: readonly N[]): readonly (readonly N[])[] {
  const written = new Set(needs.filter(({ isWriter }) => isWriter).map(({ source }) => source));
  const paths = [...written].filter(isPath);
  const parents = new Map<string, string>();
  const rootOf = (key: string): string => {
    let root = key;
    for (let parent = parents.get(root); parent !== undefined; parent = parents.get(root)) root = parent;
    if (root !== key) parents.set(key, root);
    return root;
  };
  const replicaOf = ({ service, slot }: Need) => `${service.spec.Name} ${slot}`; // no source looks like this

  const kept = needs.filter((need) => {
    const { source } = need;
    const shared = isPath(source) ? paths.filter((path) => overlaps(source, path)) : [];
    if (written.has(source)) shared.push(source);
    for (const other of shared) {
      const [from, to] = [rootOf(replicaOf(need)), rootOf(other)];
      if (from !== to) parents.set(from, to);
    }
    return shared.length > 0 || !isPath(source) || need.isPinned;
  });
  return [...groupBy(kept, (need) => rootOf(replicaOf(need))).values()];
}
