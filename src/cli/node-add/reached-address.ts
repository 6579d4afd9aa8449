import type { SshAddress } from "../ssh/ssh-address.ts";
import { sshConfigOf } from "../ssh/ssh-config.ts";
import type { SshEnvironment } from "../ssh/ssh-process.ts";

/**
 * Returns the address at which the user's ssh reaches a host. A machine in a cloud may not know it: its interface has a private address.
 * Prefers IPv4, which more hosts have. Undefined if ssh goes through another machine or a forwarded port of this one.
 */
export async function reachedAddress(
  address: SshAddress,
  { env }: Pick<SshEnvironment, "env">,
): Promise<string | undefined> {
  const { hostname, usesProxy } = sshConfigOf(address, env);
  if (hostname === undefined || usesProxy) return undefined;
  const { lookup } = await import("node:dns/promises");
  const found = await lookup(hostname, { all: true }).catch(() => []); // the daemon then chooses an address
  const usable = found.filter((one) => !/^(127\.|::1$)/.test(one.address));
  return (usable.find(({ family }) => family === 4) ?? usable[0])?.address;
}
