import { readdirSync, readlinkSync } from "node:fs";
import { type Family, familyOf, readOrEmpty, tryRead, unprintable } from "../../core/index.ts";
import { inNetns, isOwnLink, unlessErrno } from "../kernel/index.ts";
import { type NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";

const { listLinks, listNamespaceIds, namespaceIdOf } = rtnetlink;

/** TCP_LISTEN, as shown in /proc/net/tcp. */
const tcpListen = "0A";

/** An entry in /proc/net/udp or /proc/net/tcp. */
interface BoundSocket {
  readonly inode: string;
  readonly uid: string;
}

/**
 * Describes the processes and tunnels using a UDP port in the `netnsFd` namespace, excluding weft's tunnels.
 * `socket` must be in the same namespace. Throws KernelError.
 */
export function readUdpPortUsers(socket: NetlinkSocket, netnsFd: number, port: number): readonly string[] {
  const hasPort = ({ kind }: rtnetlink.Link) => kind?.kind === "vxlan" && kind.port === port;
  const here = listLinks(socket, { kind: "vxlan" }).filter(
    (link) => hasPort(link) && link.lowerNetnsId === undefined,
  );
  const links = [
    ...here.filter((link) => !isOwnLink(link)).map(({ name }) => `VXLAN interface ${name}`),
    ...movedTunnels(socket, netnsFd)
      .filter((link) => hasPort(link) && !isOwnLink(link))
      .map(({ name }) => `VXLAN interface ${name} in another network namespace`),
  ];
  // If an active VXLAN link has bound the port in an address family, no process can, so skip that family.
  const linkFamilies = here.filter(({ up }) => up).map(familyOfTunnel);
  const sockets = ([4, 6] as const)
    .filter((family) => !linkFamilies.includes(family))
    .flatMap((family) => inNetns(netnsFd, () => boundSockets("udp", family, port)));
  const owners = socketOwners(sockets);
  const unknown = sockets.length > 0 && links.length + owners.length === 0;
  return [...new Set(links), ...owners, ...(unknown ? ["a kernel or container socket"] : [])];
}

/** Describes the processes listening on a TCP port in the `netnsFd` namespace. */
export function readTcpPortUsers(netnsFd: number, port: number): readonly string[] {
  const sockets = inNetns(netnsFd, () => [...boundSockets("tcp", 4, port), ...boundSockets("tcp", 6, port)]);
  const owners = socketOwners(sockets);
  return sockets.length > 0 && owners.length === 0 ? ["another process"] : owners;
}

function familyOfTunnel({ kind }: rtnetlink.Link): Family {
  const address = kind?.kind === "vxlan" ? (kind.local ?? kind.remote) : undefined;
  return address === undefined ? 4 : familyOf(address);
}

/**
 * Returns the VXLAN links that were created on the host and then moved to another namespace, as Docker Swarm
 * does. Their sockets stay on the host and may be shared with weft's tunnels.
 */
function movedTunnels(socket: NetlinkSocket, netnsFd: number): readonly rtnetlink.Link[] {
  const links = listNamespaceIds(socket).flatMap((netnsId) => {
    // The namespace was just destroyed, or is owned by an ancestor user namespace.
    return unlessErrno(["EINVAL", "EACCES"], () => listLinks(socket, { kind: "vxlan", netnsId })) ?? [];
  });
  const host = namespaceIdOf(socket, netnsFd); // read last: listing links may assign this ID
  return links.filter(({ lowerNetnsId }) => lowerNetnsId !== undefined && lowerNetnsId === host);
}

/** Returns the sockets bound to `port` in the calling thread's namespace. */
function boundSockets(protocol: "tcp" | "udp", family: Family, port: number): readonly BoundSocket[] {
  const text = readOrEmpty(`/proc/thread-self/net/${protocol}${family === 4 ? "" : 6}`);
  return text.split("\n").flatMap((line) => {
    // Columns: sl local_address rem_address st queues timer retransmits uid timeout inode
    const [, local = "", , state, , , , uid = "", , inode = ""] = line.trim().split(/\s+/);
    if (protocol === "tcp" && state !== tcpListen) return [];
    return Number.parseInt(local.split(":")[1] ?? "", 16) === port ? [{ inode, uid }] : [];
  });
}

/** Describes one owning process per socket, skipping sockets that no process has open. */
function socketOwners(sockets: readonly BoundSocket[]): readonly string[] {
  const wanted = new Map(sockets.map(({ inode, uid }) => [`socket:[${inode}]`, uid]));
  const found = new Set<string>();
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    if (wanted.size === 0) break;
    for (const fd of tryRead(() => readdirSync(`/proc/${pid}/fd`)) ?? []) {
      const target = tryRead(() => readlinkSync(`/proc/${pid}/fd/${fd}`)) ?? "";
      const uid = wanted.get(target);
      if (wanted.delete(target)) found.add(`process ${nameOf(pid)} (pid ${pid}, uid ${uid})`);
    }
  }
  return [...found];
}

/** Returns a process name sanitized for logging, since a process can set its name to anything. */
function nameOf(pid: string): string {
  const name = readOrEmpty(`/proc/${pid}/comm`);
  return name.trim().replace(new RegExp(unprintable, "gu"), "?");
}
