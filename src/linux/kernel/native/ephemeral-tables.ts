import { isKernelError } from "../kernel-error.ts";
import {
  addTable,
  type Change,
  commit,
  createTable,
  deleteTable,
  type TableDefinition,
  type TableName,
} from "../netlink/nftables/index.ts";
import type { NetlinkSocket } from "../netlink/socket.ts";

/**
 * nftables tables that last as long as a netlink socket. The socket owns them (NFT_TABLE_F_OWNER, Linux
 * 5.12), so the kernel deletes them even if this process is killed. Older kernels get ordinary tables, which
 * survive a crash until a table with the same name replaces them.
 */
export class EphemeralTables {
  readonly #socket: NetlinkSocket;
  readonly #unowned: TableName[] = [];

  /** Takes over a NETLINK_NETFILTER socket, which {@link close} closes. */
  constructor(socket: NetlinkSocket) {
    this.#socket = socket;
  }

  /** Creates a table. Throws KernelError. */
  add(definition: TableDefinition): void {
    try {
      commit(this.#socket, createTable({ ...definition, flags: ["owner"] }, { exclusive: true }));
    } catch (error) {
      // The errno for an unknown flag depends on the patch level. A leftover table is reported first.
      if (!isKernelError(error, "EINVAL", "EOPNOTSUPP", "EEXIST")) throw error;
      commit(this.#socket, [...deleteIfExists(definition), ...createTable(definition)]);
      this.#unowned.push(definition);
    }
  }

  /** Deletes the tables and closes the socket. Rejects with KernelError. */
  async close(): Promise<void> {
    try {
      commit(this.#socket, this.#unowned.splice(0).flatMap(deleteIfExists));
    } finally {
      await this.#socket.closeAsync();
    }
  }
}

/** Adds the table first, because deleting a missing table fails. */
function deleteIfExists({ family, table }: TableName): readonly Change[] {
  return [...addTable({ family, table }), ...deleteTable({ family, table })];
}
