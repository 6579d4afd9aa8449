import { createServer, type Socket } from "node:net";
import { parseAddress } from "../../../src/core/index.ts";
import { socketAddress } from "../../../src/kernel/index.ts";
import * as sys from "../../../src/kernel/syscalls.ts";
import type { PortProtocol } from "../../../src/ports/index.ts";
import type { Place } from "../../place.ts";
import { bindUdp, closed } from "../../ports/netns-sockets.ts";
import type { PlainAddresses } from "../sandbox-addresses.ts";
import { openSocket, taskPort } from "./conversation.ts";

/** Lets a place answer each message with its name, a space and the client's address. */
export type Serve = (place: Place, addresses: PlainAddresses) => Promise<void>;

/** Runs `work`, and closes the servers that it has started. The servers run in the test's own process, which is quick. */
export async function withTaskServers(
  protocols: readonly PortProtocol[],
  work: (serve: Serve) => Promise<void>,
): Promise<void> {
  const servers: Parameters<typeof closed>[0][] = [];
  const connections: Socket[] = [];
  const start = async (place: Place, address: string, protocol: PortProtocol) => {
    if (protocol === "udp") {
      const socket = await bindUdp(place, address, taskPort);
      return socket.on("message", (_line, from) =>
        socket.send(`${place.name} ${from.address}`, from.port, from.address),
      );
    }
    const fd = openSocket(place, address, protocol);
    if (address === "::") sys.setsockopt(fd, sys.IPPROTO_IPV6, sys.IPV6_V6ONLY, 1);
    sys.bind(fd, socketAddress(parseAddress(address), taskPort), address);
    // Node takes a stream socket of SCTP for a socket of TCP.
    return createServer((socket) => {
      connections.push(socket);
      socket.on("error", () => {}); // the client reports a reset
      socket.on("data", () => socket.write(`${place.name} ${socket.remoteAddress}`));
    }).listen({ fd });
  };
  try {
    await work(async (place, { ipv4, ipv6 }) => {
      for (const address of [ipv4, ipv6])
        for (const protocol of protocols) servers.push(await start(place, address, protocol));
    });
  } finally {
    for (const connection of connections) connection.destroy();
    await Promise.all(servers.map(closed));
  }
}

/** Returns the name of the task that gave an answer. */
export function taskOf(answer: string): string {
  return answer.replace(/ .*/, "");
}
