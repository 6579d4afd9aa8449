import { existsSync, readFileSync } from "node:fs";
import type { Socket } from "node:net";

const tables = ["/proc/net/tcp", "/proc/net/tcp6"];
const established = "01";

/**
 * Whether a connection over the loopback comes from this user or from root. Only Linux tells that
 * (https://docs.kernel.org/networking/proc_net_tcp.html), so the answer is true on other systems.
 */
export function isFromOwnUser({ remotePort, localPort }: Socket): boolean {
  if (process.platform !== "linux") return true;
  const portOf = (address = "") => Number.parseInt(address.split(":")[1] ?? "", 16);
  // The table may change between two parts of one reading, which can skip a row. So it is read twice.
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
