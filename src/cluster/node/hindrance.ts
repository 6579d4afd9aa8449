import { isWeftError, messageOf } from "../../core/index.ts";
import { longestMessage } from "../protocol.ts";

/** How a node is, as far as new tasks depend on it. */
export interface NodeCondition {
  /** The free space for the daemon's data, in bytes. */
  readonly freeBytes: number;
  /** Why the node cannot write its copies, tell its facts, and get the managers' records. Each is undefined if it can. */
  readonly saveFailure: unknown;
  readonly factsFailure: unknown;
  readonly streamFailure: unknown;
  /** How long the node has not followed a manager, and after how long that counts, in ms. */
  readonly unfollowedMs: number;
  readonly heartbeatTimeout: number;
}

/** With less free space than this, in bytes, a container would hardly start. */
const leastRoom = 1024 * 1024;

/** Returns why a node cannot take tasks, or an empty text if it can. */
export function hindranceOf(condition: NodeCondition): string {
  return reasonOf(condition).slice(0, longestMessage);
}

function reasonOf({ freeBytes, saveFailure, factsFailure, streamFailure, ...times }: NodeCondition): string {
  // A manager's disk may be full too, and its refusals have the same code.
  if (freeBytes < leastRoom || isWeftError(saveFailure, "DISK_FULL"))
    return "its disk is full: make room there";
  if (saveFailure !== undefined) return `it cannot write its records: ${messageOf(saveFailure)}`;
  if (isWeftError(factsFailure, "INVALID_REQUEST"))
    return `the managers have a wrong record of it: ${factsFailure.message}`;
  if (times.unfollowedMs <= times.heartbeatTimeout) return "";
  return `it does not get the managers' records: ${messageOf(streamFailure ?? "they do not arrive")}`;
}
