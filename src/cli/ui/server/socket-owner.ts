import { existsSync, readFileSync } from "node:fs";
import type { Socket } from "node:net";

const tables = ["/proc/net/tcp", "/proc/net/tcp6"];
const established = "01";

/**
 * Whether a loopback connection comes from the current user or root. This relies on /proc/net/tcp
 * (https://docs.kernel.org/networking/proc_net_tcp.html), so it is always true outside Linux.
 */
export function isFromSameUser({ remotePort, localPort }: Socket): boolean {
  if (process.platform !== "linux") return true;
  const portOf = (address = "") => Number.parseInt(address.split(":")[1] ?? "", 16);
  // Reading /proc/net/tcp isn't atomic and can skip a row, so read it twice.
  const owners = [...tables, ...tables]
    .filter((table) => existsSync(table))
    .flatMap((table) => readFileSync(table, "utf8").split("\n"))
    .map((line) => line.trim().split(/\s+/))
    .filter(
      ([, from, to, state]) =>
        state === established && portOf(from) === remotePort && portOf(to) === localPort,
    )
    .map((fields) => Number(fields[7]));
  return owners.length > 0 && owners.every((uid) => uid === 0 || uid === process.geteuid?.());
}
