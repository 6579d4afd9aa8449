import { once } from "node:events";
import { connect, createServer } from "node:net";
import { processSockets, type SocketSource } from "../../../../src/cluster/gossip/transport/sockets.ts";
import { familyOf } from "../../../../src/core/index.ts";

/**
 * Opens sockets in the network namespace that `enter` switches to. A socket stays in the namespace where it
 * was created.
 *
 * Each socket must be created before `enter` returns, but Node delays creating it while a DNS lookup is
 * pending. To avoid that delay, lookups here complete synchronously and the TCP server listens on the
 * wildcard address. The server closes any connection that was not made to the requested address.
 */
export function socketsWithin(enter: <T>(work: () => T) => T): SocketSource {
  return {
    udp: (socketAddress) => enter(() => processSockets.udp(socketAddress)),
    async tcp({ address, port }) {
      const server = createServer({ noDelay: true });
      const wanted = address === "0.0.0.0" || address === "::" ? undefined : address;
      server.prependListener("connection", (socket) => {
        const local = socket.localAddress?.replace(/^::ffff:(?=.*\.)/, "");
        if (wanted !== undefined && local !== wanted) socket.destroy();
      });
      enter(() => server.listen({ port, exclusive: true }));
      await once(server, "listening");
      return server;
    },
    connect: ({ address, port }) =>
      enter(() =>
        connect({
          host: "peer", // with an IP address, Node would connect only after `enter` returns
          port,
          family: familyOf(address),
          noDelay: true,
          lookup: (_host, _options, callback) => callback(null, address, familyOf(address)),
        }),
      ),
  };
}
