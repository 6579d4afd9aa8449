import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ProcessIdentity } from "../../containers/runtime/index.ts";
import { isId, messageOf, WeftError } from "../../core/index.ts";
import { type LabNode, newNode } from "./lab-node.ts";

/** Returns the path of the file that lists a lab's nodes. */
export function nodesFileOf(dir: string): string {
  return join(dir, "nodes.json");
}

/** Saves the lab's nodes, which must be ordered by node number. */
export function writeNodes(dir: string, nodes: readonly LabNode[]): void {
  writeFileSync(nodesFileOf(dir), JSON.stringify(nodes));
}

/** Loads the lab's nodes. Throws LAB_NOT_FOUND if the file is corrupt. */
export function readNodes(dir: string): readonly LabNode[] {
  const file = nodesFileOf(dir);
  try {
    const stored: unknown = JSON.parse(readFileSync(file, "utf8"));
    if (!Array.isArray(stored)) throw new TypeError("expected a JSON array");
    return stored.map((node: unknown, index) => nodeOf(node, index + 1));
  } catch (cause) {
    const advice = `Reboot the host to stop the lab, then remove ${dir}`;
    throw new WeftError("LAB_NOT_FOUND", `cannot read ${file}: ${messageOf(cause)}. ${advice}`, { cause });
  }
}

/**
 * Parses a stored node, deriving its name and addresses from its number. Validation is handwritten because
 * loading zod would slow down every `weft lab exec`.
 */
function nodeOf(stored: unknown, number: number): LabNode {
  const { id, process } = fieldsOf(stored);
  if (typeof id !== "string" || !isId(id)) throw new TypeError(`node ${number} has an invalid ID`);
  const node = { ...newNode(number), id };
  if (process === undefined) return node;
  if (!isProcess(process)) throw new TypeError(`node ${number} has an invalid process entry`);
  return { ...node, process };
}

function isProcess(stored: unknown): stored is ProcessIdentity {
  const { pid, startTicks, bootId } = fieldsOf(stored);
  return typeof pid === "number" && typeof startTicks === "number" && typeof bootId === "string";
}

function fieldsOf(stored: unknown): Readonly<Record<string, unknown>> {
  return typeof stored === "object" ? { ...stored } : {};
}
