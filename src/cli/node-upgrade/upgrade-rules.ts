import type { Node, Service, VolumeMoveProgress } from "../../api/index.ts";
import { minIdPrefix, WeftError } from "../../core/index.ts";
import { isOlder } from "../node-add/weft-package.ts";

/** A node whose host has passed its checks. */
export interface CheckedNode {
  readonly node: Node;
  /** The version that the host's daemon runs. The node list can lag behind it. */
  readonly from: string;
  /** The version of the package for this host. */
  readonly to: string;
  /** False if the host already has that version installed and running. */
  readonly isPending: boolean;
}

export const nameOf = ({ UniqueName, Hostname }: Node): string => UniqueName ?? Hostname;
export const namesOf = (nodes: readonly Node[]): string => nodes.map(nameOf).join(", ");
const isManager = ({ Role }: Node): boolean => Role === "manager";

/**
 * Finds a node by name or ID without asking the manager, which serves only the list while it waits for other
 * managers to be upgraded. Throws NODE_NOT_FOUND or AMBIGUOUS_ID.
 */
export function findNode(nodes: readonly Node[], reference: string): Node {
  const named = nodes.find((node) => nameOf(node) === reference || (node.Self && reference === "self"));
  if (named !== undefined) return named;
  const [found, other] = nodes.filter(
    ({ Id }) => reference.length >= minIdPrefix && Id.startsWith(reference),
  );
  if (found === undefined)
    throw new WeftError("NODE_NOT_FOUND", `node ${reference} not found. See weft node ls`);
  if (other === undefined) return found;
  throw new WeftError("AMBIGUOUS_ID", `${reference} matches more than one node. Use a longer prefix`);
}

/** Returns the managers that the command leaves on a version before `version`. */
export function managersLeftBehind(
  nodes: readonly Node[],
  selected: readonly Node[],
  version: string,
): Node[] {
  return nodes.filter(
    (node) => isManager(node) && !selected.includes(node) && isOlder(node.Version, version),
  );
}

/** Returns the reasons not to move the `checked` nodes to `version`. */
export function versionProblems(
  checked: readonly CheckedNode[],
  leftBehind: readonly Node[],
  version: string,
): string[] {
  const problems = checked.flatMap(({ node, from, to }) => {
    const name = nameOf(node);
    if (isOlder(to, from))
      return `node ${name} runs weft ${from}, which is newer than ${to}. Use a newer package`;
    if (to === version) return [];
    return `the package for node ${name} has version ${to}, but another has ${version}. Use --package with a single release`;
  });
  if (leftBehind.length > 0 && checked.some(({ node, isPending }) => isPending && !isManager(node)))
    problems.push(
      `managers must be upgraded before workers. Include ${namesOf(leftBehind)}, or run weft node demote for a manager that is permanently lost`,
    );
  return problems;
}

/** Whether a manager has moved to `version`. */
export function hasBegun(nodes: readonly Node[], checked: readonly CheckedNode[], version: string): boolean {
  return (
    checked.some(({ node, from }) => isManager(node) && from === version) ||
    nodes.some((node) => isManager(node) && node.Version === version)
  );
}

/** Describes the operations that an upgrade would interrupt. */
export function activityProblems(
  services: readonly Service[],
  moves: readonly VolumeMoveProgress[],
): string[] {
  return [
    ...services
      .filter(
        ({ UpdateStatus }) => UpdateStatus?.State === "updating" || UpdateStatus?.State === "rolling-back",
      )
      .map(
        ({ Spec: { Name } }) =>
          `service ${Name} is being updated. Wait for it to finish, or see weft service ps ${Name}`,
      ),
    ...moves.map(
      ({ Volumes, To }) =>
        `volume ${Volumes.join(", ")} is moving to ${To}. Wait for it to finish, or run weft volume move --cancel`,
    ),
  ];
}

/** Returns why the nodes with the given `ids` aren't all listed as ready on `version`. */
export function notReadyReasons(nodes: readonly Node[], ids: readonly string[], version: string): string[] {
  return nodes
    .filter(({ Id }) => ids.includes(Id))
    .flatMap((node) => {
      if (node.Status !== "ready") return `node ${nameOf(node)} is ${node.Status}: ${node.Message}`;
      return node.Version === version ? [] : `node ${nameOf(node)} still reports weft ${node.Version}`;
    });
}
