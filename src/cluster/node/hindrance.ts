import { isWeftError, messageOf } from "../../core/index.ts";
import { longestMessage } from "../protocol.ts";

/** How a node is, as far as new tasks depend on it. */
export interface NodeCondition {
  /** The free space for the daemon's data, in bytes. */
  readonly freeBytes: number;
  /** The last errors of the node's work; see Problems. */
  readonly problems: ReadonlyMap<string, unknown>;
  /** How long the node has not followed a manager, and after how long that counts, in ms. */
  readonly unfollowedMs: number;
  readonly patienceMs: number;
}

/** With less free space than this, in bytes, a container would hardly start. */
const leastRoom = 1024 * 1024;

/** Returns why a node cannot take tasks, or an empty text if it can. */
export function hindranceOf({ freeBytes, problems, unfollowedMs, patienceMs }: NodeCondition): string {
  // A manager's disk may be full too, and its refusals have the same code.
  if (freeBytes < leastRoom || isWeftError(problems.get("records"), "DISK_FULL"))
    return "its disk is full: make room there";
  if (problems.has("records"))
    return `it cannot write its records: ${messageOf(problems.get("records"))}`.slice(0, longestMessage);
  const refusal = problems.get("facts about this node");
  if (isWeftError(refusal, "INVALID_REQUEST"))
    return `the managers have a wrong record of it: ${refusal.message}`.slice(0, longestMessage);
  if (unfollowedMs <= patienceMs) return "";
  return `it does not get the managers' records: ${messageOf(problems.get("manager") ?? "they do not arrive")}`.slice(
    0,
    longestMessage,
  );
}
