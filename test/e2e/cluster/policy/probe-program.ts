// A TCP and UDP echo server and probe client. Each stdin line is a JSON list of probes to send concurrently.
// Each stdout line lists the probes that got a reply, and the probes that this server has received since the
// previous line.

import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { createInterface } from "node:readline";

/** A connectivity probe, identified by a token that the server echoes back. */
export interface Probe {
  readonly token: string;
  readonly address: string;
  readonly protocol: "tcp" | "udp";
  readonly port: number;
  /** Timeout in ms. */
  readonly ms: number;
}

const received = new Set<string>();

async function serve(port: number): Promise<void> {
  const tcp = createServer((socket) =>
    socket
      .on("error", () => {}) // the client timed out
      .once("data", (token) => {
        received.add(String(token));
        socket.end(token);
      }),
  ).listen(port, "::");
  const udp = createSocket("udp6").bind(port, "::");
  udp.on("message", (token, from) => {
    received.add(String(token));
    udp.send(token, from.port, from.address, () => {}); // the client retries
  });
  await Promise.all([once(tcp, "listening"), once(udp, "listening")]);
}

async function isEchoed({ token, address, protocol, port, ms }: Probe): Promise<boolean> {
  const signal = AbortSignal.timeout(ms);
  const replyOn = (emitter: NodeJS.EventEmitter, event: string) =>
    once(emitter, event, { signal }).then(
      ([data]) => String(data) === token,
      () => false,
    );
  if (protocol === "tcp") {
    const socket = connect({ host: address, port }).on("error", () => {}); // seen by replyOn()
    socket.write(token);
    return replyOn(socket, "data").finally(() => socket.destroy());
  }
  const socket = createSocket(address.includes(":") ? "udp6" : "udp4");
  const send = () => socket.send(token, port, address, () => {}); // retried below
  const retry = setInterval(send, 500);
  send();
  return replyOn(socket, "message").finally(() => {
    clearInterval(retry);
    socket.close();
  });
}

await Promise.all(process.argv.slice(2).map(Number).map(serve));
for await (const line of createInterface({ input: process.stdin })) {
  const probes: readonly Probe[] = JSON.parse(line);
  const results = await Promise.all(probes.map(isEchoed));
  console.log(
    JSON.stringify([
      ...probes.filter((_, at) => results[at]).map(({ token }) => token),
      ...[...received].map((token) => `heard ${token}`),
    ]),
  );
  received.clear();
}
process.exit(0);
