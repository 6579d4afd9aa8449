import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect } from "node:net";
import { type DecodedPacket, decode, encode, type Packet, RECURSION_DESIRED, streamEncode } from "dns-packet";
import type { DnsQuery, DnsResult } from "./agent-protocol.ts";

/** The DNS query timeout. The server is local, so only a broken one takes this long. */
const timeoutMs = 5000;

/** Queries a DNS server on port 53, like a stub resolver. Rejects if there is no answer. */
export async function queryName({ name, type, transport, server }: DnsQuery): Promise<DnsResult> {
  const packet: Packet = {
    type: "query",
    id: Math.floor(Math.random() * 65_536),
    flags: RECURSION_DESIRED,
    questions: [{ type, name }],
  };
  const reply = await (transport === "udp" ? overUdp(packet, server) : overTcp(packet, server));
  const data = (reply.answers ?? []).flatMap((answer) => ("data" in answer ? [String(answer.data)] : []));
  return { rcode: rcodeOf(reply), data: data.sort() };
}

function rcodeOf(packet: DecodedPacket): string {
  return "rcode" in packet ? String(packet.rcode) : "none";
}

async function overUdp(packet: Packet, server: string): Promise<DecodedPacket> {
  const socket = createSocket("udp4");
  const message = encode(packet);
  const retry = setInterval(() => socket.send(message), 1000);
  try {
    socket.connect(53, server);
    await once(socket, "connect");
    socket.send(message);
    const [reply] = (await once(socket, "message", { signal: AbortSignal.timeout(timeoutMs) })) as [Buffer]; // event args
    return decode(reply);
  } finally {
    clearInterval(retry);
    socket.close();
  }
}

async function overTcp(packet: Packet, server: string): Promise<DecodedPacket> {
  const socket = connect({ host: server, port: 53, signal: AbortSignal.timeout(timeoutMs) });
  try {
    socket.write(streamEncode(packet));
    let received = Buffer.alloc(0);
    for await (const chunk of socket as AsyncIterable<Buffer>) {
      // A socket with no encoding set yields buffers.
      received = Buffer.concat([received, chunk]);
      if (received.length >= 2 && received.length >= 2 + received.readUInt16BE(0))
        return decode(received.subarray(2));
    }
    throw new Error(`${server} closed the connection without a whole answer`);
  } finally {
    socket.destroy();
  }
}
