// A server on some ports of TCP and UDP, and a client that sends many probes at once. Each line of its input is a list of probes. It
// answers with the tokens that have come back, and with all that its server has heard since the last line.

import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { createInterface } from "node:readline";

/** One probe. The server sends its token back. */
export interface Probe {
  readonly token: string;
  readonly address: string;
  readonly protocol: "tcp" | "udp";
  readonly port: number;
  /** When to give up, in ms. */
  readonly ms: number;
}

const heard = new Set<string>();

async function serve(port: number): Promise<void> {
  const tcp = createServer((socket) =>
    socket
      .on("error", () => {}) // the client has given up
      .once("data", (token) => {
        heard.add(String(token));
        socket.end(token);
      }),
  ).listen(port, "::");
  const udp = createSocket("udp6").bind(port, "::");
  udp.on("message", (token, from) => {
    heard.add(String(token));
    udp.send(token, from.port, from.address, () => {}); // the client notices the loss
  });
  await Promise.all([once(tcp, "listening"), once(udp, "listening")]);
}

async function isAnswered({ token, address, protocol, port, ms }: Probe): Promise<boolean> {
  const signal = AbortSignal.timeout(ms);
  const answer = (emitter: NodeJS.EventEmitter, event: string) =>
    once(emitter, event, { signal }).then(
      ([data]) => String(data) === token,
      () => false,
    );
  if (protocol === "tcp") {
    const socket = connect({ host: address, port }).on("error", () => {}); // answer() hears it
    socket.write(token);
    return answer(socket, "data").finally(() => socket.destroy());
  }
  const socket = createSocket(address.includes(":") ? "udp6" : "udp4");
  const send = () => socket.send(token, port, address, () => {}); // it is sent again
  const again = setInterval(send, 500);
  send();
  return answer(socket, "message").finally(() => {
    clearInterval(again);
    socket.close();
  });
}

await Promise.all(process.argv.slice(2).map(Number).map(serve));
for await (const line of createInterface({ input: process.stdin })) {
  const probes: readonly Probe[] = JSON.parse(line);
  const results = await Promise.all(probes.map(isAnswered));
  console.log(
    JSON.stringify([
      ...probes.filter((_, at) => results[at]).map(({ token }) => token),
      ...[...heard].map((token) => `heard ${token}`),
    ]),
  );
  heard.clear();
}
process.exit(0);
