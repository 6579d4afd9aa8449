import type { Node } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { type SshAddress, sshAddressText } from "../ssh/ssh-address.ts";
import { updateContext } from "./context-file.ts";
import { addressIn, withAddress } from "./known-cluster.ts";

/**
 * Returns the SSH address of a node that `context.client` listed: the one at which it was reached before, or
 * else its advertised address with the selected daemon's user, port and sudo setting. Throws UsageError if
 * the node advertises an invalid address.
 */
export function sshAddressOfNode({ daemon }: CliContext, node: Node): SshAddress {
  const { address, selected } = daemon;
  return node.Self && typeof address !== "string" ? address : addressIn(selected, node);
}

/** Saves a node's SSH address in the selected context, for later commands. The default context saves none. */
export function rememberNodeAddress(
  { daemon, environment }: CliContext,
  id: string,
  address: SshAddress,
): void {
  updateContext(environment.env, daemon.selected, (saved) =>
    // The context's own host keeps that address, which is how commands tell that it is a manager.
    saved.Addresses?.[id] === saved.Host ? saved : withAddress(saved, id, sshAddressText(address)),
  );
}
