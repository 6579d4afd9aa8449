import { once } from "node:events";
import { connect, createServer } from "node:net";
import { familyOf } from "../../../src/core/index.ts";
import { processSockets, type SocketSource } from "../../../src/gossip/transport/sockets.ts";

/**
 * Opens sockets in the network namespace that `enter` switches to. A socket stays in the namespace in which it was
 * created.
 *
 * Node creates a socket at once, and so inside `enter`, only if it need not wait for a name lookup. Therefore lookups
 * answer synchronously here, and the TCP server listens on all addresses. It closes connections to any other address
 * than the requested one.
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
          host: "peer", // a name, because Node connects to an address only after `enter` has returned
          port,
          family: familyOf(address),
          noDelay: true,
          lookup: (_host, _options, callback) => callback(null, address, familyOf(address)),
        }),
      ),
  };
}
