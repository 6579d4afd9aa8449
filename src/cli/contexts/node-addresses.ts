import type { Node } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { parseSshAddress, type SshAddress, sshAddressText } from "../ssh/ssh-address.ts";
import { type NamedContext, updateContext } from "./context-file.ts";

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
  updateContext(environment.env, daemon.selected, (saved) => withAddress(saved, id, sshAddressText(address)));
}

/** An address belongs to one node, so this takes it from any node that had it before. */
function withAddress(context: NamedContext, id: string, address: string): NamedContext {
  const kept = Object.entries(context.Addresses ?? {}).filter(
    ([node, old]) => node === id || old !== address,
  );
  return { ...context, Addresses: { ...Object.fromEntries(kept), [id]: address } };
}

function addressIn({ Host, Addresses }: NamedContext, { Id, Address, Wireguard }: Node): SshAddress {
  const remembered = Addresses?.[Id];
  if (remembered !== undefined) return parseSshAddress(remembered);
  // With WireGuard, Address is inside the tunnel. Parsing rejects anything that isn't safe to pass to ssh.
  const outside = Wireguard?.Endpoint ?? (Address.includes(":") ? `[${Address}]` : Address);
  const { host } = parseSshAddress(`ssh://${outside}`);
  if (Host.startsWith("ssh://")) return { ...parseSshAddress(Host), host };
  return { host, user: undefined, port: undefined, socket: undefined, usesSudo: false };
}
