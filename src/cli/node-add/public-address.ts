import type { SshAddress } from "../ssh/ssh-address.ts";
import { sshConfigOf } from "../ssh/ssh-config.ts";
import type { SshEnvironment } from "../ssh/ssh-process.ts";

/**
 * Returns the IP that SSH connects to, which a cloud VM behind NAT may not know itself. Prefers IPv4 for
 * wider reachability. Returns undefined if SSH goes through a proxy or a local port forward.
 */
export async function publicAddress(
  address: SshAddress,
  { env }: Pick<SshEnvironment, "env">,
): Promise<string | undefined> {
  const { hostname, usesProxy } = sshConfigOf(address, env);
  if (hostname === undefined || usesProxy) return undefined;
  const { lookup } = await import("node:dns/promises");
  const found = await lookup(hostname, { all: true }).catch(() => []); // fall back to the daemon's choice
  const usable = found.filter((one) => !/^(127\.|::1$)/.test(one.address));
  return (usable.find(({ family }) => family === 4) ?? usable[0])?.address;
}
