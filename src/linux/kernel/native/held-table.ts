import { commit, createTable, type TableDefinition } from "../netlink/nftables/index.ts";
import { NETLINK_NETFILTER, NetlinkSocket } from "../netlink/socket.ts";
import { inNetnsAt } from "../netns.ts";

/**
 * Creates an nftables table tied to this process's lifetime, in the namespace at `netnsPath`. The kernel
 * deletes the table when its owning socket closes (NFT_TABLE_F_OWNER, Linux 5.12). Returns a function that
 * deletes it early. Throws KernelError.
 */
export function holdTable(netnsPath: string, definition: TableDefinition): () => Promise<void> {
  const socket = inNetnsAt(netnsPath, () => NetlinkSocket.open(NETLINK_NETFILTER));
  try {
    commit(socket, createTable({ ...definition, flags: ["owner"] }, { exclusive: true }));
  } catch (error) {
    socket.close();
    throw error;
  }
  return () => socket.closeAsync();
}
