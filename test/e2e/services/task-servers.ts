import { createServer, type Socket } from "node:net";
import { parseAddress } from "../../../src/core/index.ts";
import { socketAddress } from "../../../src/linux/kernel/index.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import type { PortProtocol } from "../../../src/network/ports/index.ts";
import { bindUdp, closed } from "../../network/ports/netns-sockets.ts";
import type { NamedNetns } from "../../support/named-netns.ts";
import type { PlainAddresses } from "../sandbox-addresses.ts";
import { openSocket, taskPort } from "./flow-client.ts";

/** Starts servers in a namespace that reply to each message with `<name> <client address>`. */
export type Serve = (netns: NamedNetns, addresses: PlainAddresses) => Promise<void>;

/** Runs `work`, then closes the servers it started. The servers run in-process for speed. */
export async function withTaskServers(
  protocols: readonly PortProtocol[],
  work: (serve: Serve) => Promise<void>,
): Promise<void> {
  const servers: Parameters<typeof closed>[0][] = [];
  const connections: Socket[] = [];
  const start = async (netns: NamedNetns, address: string, protocol: PortProtocol) => {
    if (protocol === "udp") {
      const socket = await bindUdp(netns, address, taskPort);
      return socket.on("message", (_line, from) =>
        socket.send(`${netns.name} ${from.address}`, from.port, from.address),
      );
    }
    const fd = openSocket(netns, address, protocol);
    if (address === "::") sys.setsockopt(fd, sys.IPPROTO_IPV6, sys.IPV6_V6ONLY, 1);
    sys.bind(fd, socketAddress(parseAddress(address), taskPort), address);
    // Node treats an SCTP stream socket as a TCP socket.
    return createServer((socket) => {
      connections.push(socket);
      socket.on("error", () => {}); // the client reports a reset
      socket.on("data", () => socket.write(`${netns.name} ${socket.remoteAddress}`));
    }).listen({ fd });
  };
  try {
    await work(async (netns, { ipv4, ipv6 }) => {
      for (const address of [ipv4, ipv6])
        for (const protocol of protocols) servers.push(await start(netns, address, protocol));
    });
  } finally {
    for (const connection of connections) connection.destroy();
    await Promise.all(servers.map(closed));
  }
}

/** Extracts the task name from a reply. */
export function taskOf(reply: string): string {
  return reply.replace(/ .*/, "");
}
