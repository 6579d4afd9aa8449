// Forwards a local TCP port to another with a fixed round-trip time, for kernels without netem.
//  node bench/delay-proxy.ts FROM TO MILLISECONDS

import net from "node:net";

const [from = 0, to = 0, roundTripMs = 0] = process.argv.slice(2).map(Number);

function forward(source: net.Socket, target: net.Socket): void {
  source.on("data", (chunk) => setTimeout(() => target.write(chunk), roundTripMs / 2));
  source.on("close", () => setTimeout(() => target.end(), roundTripMs / 2));
  source.on("error", () => {}); // "close" follows
}

net
  .createServer({ noDelay: true }, (client) =>
    // The TCP handshake takes a round trip too.
    setTimeout(() => {
      const server = net.connect({ host: "127.0.0.1", port: to, noDelay: true });
      forward(client, server);
      forward(server, client);
    }, roundTripMs),
  )
  .listen(from, "127.0.0.1", () => console.log("listening"));
