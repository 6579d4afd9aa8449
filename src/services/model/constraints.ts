import type { NodeRecord } from "../../cluster/index.ts";
import { architectureOf, isId, memoize, shortId, WeftError } from "../../core/index.ts";
import type { ServiceRecord } from "./records.ts";

/** A placement constraint, such as `node.labels.zone==a`. */
interface Constraint {
  readonly read: (node: NodeRecord, isEqual: boolean) => string | undefined;
  readonly isEqual: boolean;
  readonly value: string;
}

const fields = new Map<string, Constraint["read"]>([
  ["node.id", ({ id }) => shortId(id)],
  // A host that joins with another node's name must not receive that node's tasks.
  [
    "node.hostname",
    ({ hostname, hasNameCollision }, isEqual) => (hasNameCollision && isEqual ? undefined : hostname),
  ],
  ["node.role", ({ role }) => role],
  ["node.platform.os", () => "linux"],
  ["node.platform.arch", ({ machine }) => machine?.architecture],
]);
const labelPrefix = "node.labels.";
/** Accepted for Docker compatibility. weft nodes have no engine labels, so only `!=` matches. */
const engineLabelPrefix = "engine.labels.";

/** Cached because placement evaluates the same constraints for every node. */
const parseAll = memoize((constraints: readonly string[]) => constraints.map(parseConstraint));

/** Parses a placement constraint. Throws INVALID_REQUEST. */
export function parseConstraint(text: string): Constraint {
  const [, key = "", operator, value = ""] = /^\s*([^=!\s]+)\s*(==|!=)\s*(.+?)\s*$/.exec(text) ?? [];
  const field = key.toLowerCase();
  const read = readerOf(key);
  if (operator === undefined || read === undefined)
    throw new WeftError(
      "INVALID_REQUEST",
      `invalid constraint ${JSON.stringify(text)}: expected a comparison with == or !=, such as node.labels.zone==a. Valid fields are ${[...fields.keys()].join(", ")} and node.labels.KEY`,
    );
  return { read, isEqual: operator === "==", value: normalize(field, value) };
}

/** Parses a placement preference into a function that returns a node's value. Throws INVALID_REQUEST. */
export function parsePreference(key: string): (node: NodeRecord) => string | undefined {
  const read = readerOf(key);
  if (read === undefined)
    throw new WeftError(
      "INVALID_REQUEST",
      `invalid placement preference ${JSON.stringify(key)}: expected a node label, such as node.labels.zone`,
    );
  return (node) => read(node, false);
}

function readerOf(key: string): Constraint["read"] | undefined {
  const has = (prefix: string) => key.toLowerCase().startsWith(prefix) && key.length > prefix.length;
  if (has(labelPrefix)) return ({ labels }) => labels[key.slice(labelPrefix.length)];
  return has(engineLabelPrefix) ? () => undefined : fields.get(key.toLowerCase());
}

function normalize(field: string, value: string): string {
  if (field === "node.id") return isId(value) ? shortId(value) : value; // `weft node ls` prints short IDs
  if (field === "node.platform.arch") return architectureOf(value.toLowerCase());
  return field === "node.role" || field === "node.platform.os" ? value.toLowerCase() : value;
}

/** Whether a node satisfies a service's constraints and is not drained. */
export function mayRunOn({ spec }: Pick<ServiceRecord, "spec">, node: NodeRecord): boolean {
  return isEligible(node, spec.Constraints);
}

/** Whether a node satisfies `constraints` and is not drained. */
export function isEligible(node: NodeRecord, constraints: readonly string[]): boolean {
  return node.availability !== "drain" && matches(node, constraints);
}

/** Whether a node matches constraints, regardless of its availability. */
export function matches(node: NodeRecord, constraints: readonly string[]): boolean {
  const all = parseAll(constraints);
  return all.every(({ read, isEqual, value }) => (read(node, isEqual) === value) === isEqual);
}

/** Whether new tasks of a service can be scheduled on a node. */
export function acceptsTasks(service: Pick<ServiceRecord, "spec">, node: NodeRecord): boolean {
  return node.availability === "active" && mayRunOn(service, node);
}
