import { addressFromBytes, type Clock, type Family, type IpAddress, type Random } from "../core/index.ts";
import { isKernelError, openUdpTo, type Peer, sendDatagram, sys } from "../kernel/index.ts";
import { readUpstreamReply, type UpstreamAnswer } from "./forward/upstream-answer.ts";
import { encodeUpstreamQuery, type UpstreamQuestion } from "./forward/upstream-question.ts";
import { encodeName } from "./name.ts";
import { classIn, flag, largestUdpBytes, rcode, readUint16, recordType } from "./protocol.ts";

/** What a name server says about a name. `none`: the name has no such address. `failed`: the server could not find out. */
export type ServerReply =
  | { readonly kind: "addresses"; readonly addresses: readonly IpAddress[] }
  | { readonly kind: "none" | "failed" | "silent" };

/** One question to one server, from the network namespace at `netns`. */
export interface ServerQuestion {
  readonly netns: string;
  readonly server: Omit<Peer, "port">;
  readonly name: string;
  readonly family: Family;
  readonly withinMs: number;
}

/** The time between two reads of the socket, and between two copies of the query, in ms. */
const readEveryMs = 3;
const repeatEveryMs = 700;

/** Asks a name server for the addresses of a name, as a program would. A server to which no way leads is silent. */
export async function askServer(
  { netns, server, name, family, withinMs }: ServerQuestion,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): Promise<ServerReply> {
  const question = questionFor(name, family === 4 ? recordType.A : recordType.AAAA);
  if (question === undefined) return { kind: "none" };
  const id = readUint16(random.bytes(2), 0);
  const received = Buffer.alloc(largestUdpBytes);
  let fd: number | undefined;
  try {
    fd = openUdpTo(netns, { ...server, port: 53 });
    const began = clock.monotonic();
    for (let sent = 0, isOver = false; !isOver; ) {
      if (clock.monotonic() >= began + sent * repeatEveryMs) {
        sendDatagram(fd, encodeUpstreamQuery(question, id, true));
        sent++;
      }
      await clock.sleep(readEveryMs);
      isOver = clock.monotonic() >= began + withinMs;
      const length = sys.recvNow(fd, received, "name server");
      const reply = replyIn(received.subarray(0, length ?? 0), question, id);
      if (reply !== undefined) return reply;
    }
  } catch (error) {
    if (!isKernelError(error)) throw error;
  } finally {
    if (fd !== undefined) sys.close(fd);
  }
  return { kind: "silent" };
}

/** Returns a query that every name server answers by itself (RFC 6761 §6.3). */
export function harmlessQuery(): Buffer {
  const bytes = Buffer.concat([Buffer.from("\x09localhost\0"), Buffer.of(0, recordType.A, 0, classIn)]);
  return encodeUpstreamQuery(
    { key: "", bytes, type: recordType.A, flags: flag.RD, dnssecOk: false },
    1,
    false,
  );
}

function questionFor(name: string, type: number): UpstreamQuestion | undefined {
  const encoded = encodeName(name.toLowerCase());
  return (
    encoded && {
      key: "",
      bytes: Buffer.concat([encoded, Buffer.of(0, type, 0, classIn)]),
      type,
      flags: flag.RD,
      dnssecOk: false,
    }
  );
}

/** Returns undefined for a message that does not belong to the query. A truncated answer has enough addresses for a trace. */
function replyIn(message: Buffer, question: UpstreamQuestion, id: number): ServerReply | undefined {
  const reply = readUpstreamReply(message, question, id);
  if (reply.kind === "stray") return undefined;
  if (reply.kind === "answer") return addressesIn(reply, question.type);
  if (reply.kind !== "truncated") return { kind: "failed" };
  message.writeUInt16BE(readUint16(message, 2) & ~flag.TC, 2);
  const part = replyIn(message, question, id);
  return part?.kind === "addresses" ? part : { kind: "failed" };
}

/** A record's type and class come before its TTL, and the length of its data after it (RFC 1035 §4.1.3). */
function addressesIn(
  { message, counts, ttlOffsets, rcode: code }: UpstreamAnswer,
  type: number,
): ServerReply {
  const addresses = ttlOffsets
    .slice(0, counts[0])
    .filter((ttl) => readUint16(message, ttl - 4) === type)
    .map((ttl) => message.subarray(ttl + 6, ttl + 6 + readUint16(message, ttl + 4)))
    .filter(({ length }) => length === (type === recordType.A ? 4 : 16))
    .map((bytes) => addressFromBytes(bytes));
  return code === rcode.NOERROR && addresses.length > 0 ? { kind: "addresses", addresses } : { kind: "none" };
}
