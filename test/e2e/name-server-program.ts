// A minimal DNS server on 0.0.0.0:53 that answers every query with the address in its argument (default
// 203.0.113.7). Prints "ready" once it is listening.
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";
import { decode, encode, type Packet, streamEncode } from "dns-packet";

const data = process.argv[2] ?? "203.0.113.7";

function answer(message: Buffer): Packet {
  const { id, questions } = decode(message);
  const [name = ""] = questions?.map((question) => question.name) ?? [];
  return {
    type: "response",
    ...(id === undefined ? {} : { id }),
    ...(questions === undefined ? {} : { questions }),
    answers: [{ type: data.includes(":") ? "AAAA" : "A", name, ttl: 1, data }],
  };
}

const udp = createSocket("udp4");
udp.on("message", (message, { address, port }) => udp.send(encode(answer(message)), port, address));
// Test queries are small enough to arrive in a single chunk.
const tcp = createServer((socket) =>
  socket.on("data", (data: Buffer) => socket.end(streamEncode(answer(data.subarray(2))))),
);
udp.bind(53, "0.0.0.0");
tcp.listen(53, "0.0.0.0");
await Promise.all([once(udp, "listening"), once(tcp, "listening")]);
process.stdout.write("ready\n");
