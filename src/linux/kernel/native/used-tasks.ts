// A conntrack scan takes about 10 ms even in an idle namespace, because the kernel walks one table for the
// whole host. A sandbox's VIP rules therefore record each (VIP, task) pair that they use in a set, and a dead
// task only causes a scan where it is listed. A set that is full, unreadable or younger than the sandbox's
// connections rules nothing out.

import { type Family, unlessError } from "../../../core/index.ts";
import type { DeleteFlowsEffect } from "../kernel.ts";
import { KernelError } from "../kernel-error.ts";
import { serviceTableName } from "../marks.ts";
import { countFlows } from "../netlink/conntrack/index.ts";
import { addElements, type Change, listElements, type TableDefinition } from "../netlink/nftables/index.ts";
import type { NetlinkSocket } from "../netlink/socket.ts";

const size = 1024;

/** The set's name, and its type in each table family. */
export const usedTasks = {
  set: "used-tasks",
  ip: { key: ["ipv4_addr", "ipv4_addr"], dynamic: true, size },
  ip6: { key: ["ipv6_addr", "ipv6_addr"], dynamic: true, size },
} as const;

/** The element that marks a set as incomplete. */
const incomplete = { ip: ["0.0.0.0", "0.0.0.0"], ip6: ["::", "::"] } as const;

/** Marks a new table's set as incomplete if connections already exist, as they do during a repair. */
export function markEarlierFlows(
  socket: NetlinkSocket,
  { family, table, sets }: TableDefinition,
): readonly Change[] {
  const { set } = usedTasks;
  if (!(set in sets) || (family !== "ip" && family !== "ip6") || isIdle(socket)) return [];
  return addElements({ family, table, set }, usedTasks[family], [{ key: incomplete[family] }]);
}

function isIdle(socket: NetlinkSocket): boolean {
  return unlessError("KERNEL", () => countFlows(socket)) === 0; // VIPs also work without nf_conntrack_netlink
}

/** Whether the socket's namespace may have flows that match any of the effects. */
export function mayHaveFlows(
  socket: NetlinkSocket,
  version: Family,
  effects: readonly DeleteFlowsEffect[],
): boolean {
  if (countFlows(socket) === 0) return false;
  if (!effects.every(({ isSandboxVip }) => isSandboxVip)) return true;
  const used = readUsedTasks(socket, version === 4 ? "ip" : "ip6");
  return (
    used === undefined || effects.some((one) => used.has(String([one.originalAddress, one.replySource])))
  );
}

/** Returns the recorded pairs, or undefined if some may be missing. */
function readUsedTasks(socket: NetlinkSocket, family: "ip" | "ip6"): ReadonlySet<string> | undefined {
  try {
    const dump = listElements(
      socket,
      { family, table: serviceTableName, set: usedTasks.set },
      usedTasks[family],
    );
    const pairs = new Set(dump.map(({ key }) => String(key)));
    // A dump that overlaps a resize of the set repeats some elements and misses others.
    const isConsistent = pairs.size === dump.length;
    return isConsistent && pairs.size < size && !pairs.has(String(incomplete[family])) ? pairs : undefined;
  } catch (error) {
    // Root in the container can delete the set or change its type.
    if (error instanceof KernelError || error instanceof RangeError) return undefined;
    throw error;
  }
}
