import { isWeftError, messageOf } from "../../core/index.ts";
import { longestMessage } from "../protocol.ts";

/** The conditions that determine whether a node can accept tasks. */
export interface NodeCondition {
  /** Free space in the daemon's data directory. */
  readonly freeBytes: number;
  /** The current errors, if any, from saving records, sending node info and streaming records. */
  readonly saveFailure: unknown;
  readonly factsFailure: unknown;
  readonly streamFailure: unknown;
  /** How long the record stream has been down, and how long that is tolerated, in ms. */
  readonly unfollowedMs: number;
  readonly heartbeatTimeout: number;
}

/** Below this much free disk space, containers are unlikely to start. */
const leastRoom = 1024 * 1024;

/** Returns why a node cannot accept tasks, or an empty string if it is ready. */
export function hindranceOf(condition: NodeCondition): string {
  return reasonOf(condition).slice(0, longestMessage);
}

function reasonOf({ freeBytes, saveFailure, factsFailure, streamFailure, ...times }: NodeCondition): string {
  // Only check the local save error: a manager with a full disk returns the same code.
  if (freeBytes < leastRoom || isWeftError(saveFailure, "DISK_FULL"))
    return "its disk is full: make room there";
  if (saveFailure !== undefined) return `it cannot write its records: ${messageOf(saveFailure)}`;
  if (isWeftError(factsFailure, "INVALID_REQUEST"))
    return `the managers have a wrong record of it: ${factsFailure.message}`;
  if (times.unfollowedMs <= times.heartbeatTimeout) return "";
  return `it does not get the managers' records: ${messageOf(streamFailure ?? "they do not arrive")}`;
}
