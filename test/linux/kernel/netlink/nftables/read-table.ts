import type { NetlinkSocket } from "../../../../../src/linux/kernel/netlink/index.ts";
import {
  readTables,
  type TableDefinition,
  type TableName,
} from "../../../../../src/linux/kernel/netlink/nftables/index.ts";

/** Reads one table from the kernel. Returns undefined if it does not exist. */
export function readTable(socket: NetlinkSocket, { family, table }: TableName): TableDefinition | undefined {
  return readTables(socket, (name) => name === table).definitions.find((one) => one.family === family);
}
