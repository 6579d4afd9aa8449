import { addressFromBytes, type Clock, type Family, type IpAddress, type Random } from "../../core/index.ts";
import { isKernelError, openUdpTo, type SocketPeer, sendDatagram, sys } from "../../linux/kernel/index.ts";
import { readUpstreamReply, type UpstreamAnswer } from "./forward/upstream-answer.ts";
import { encodeUpstreamQuery, type UpstreamQuestion } from "./forward/upstream-question.ts";
import { encodeName } from "./name.ts";
import { classIn, flag, maxUdpBytes, rcode, readUint16, recordType } from "./protocol.ts";

/** A DNS query result. `none`: no such address. `failed`: server error. `silent`: no response. */
export type ServerReply =
  | { readonly kind: "addresses"; readonly addresses: readonly IpAddress[] }
  | { readonly kind: "none" | "failed" | "silent" };

/** A query to a single DNS server, sent from the network namespace at `netns`. */
export interface ServerQuery {
  readonly netns: string;
  readonly server: Omit<SocketPeer, "port">;
  readonly name: string;
  readonly family: Family;
  readonly timeoutMs: number;
}

const pollMs = 3;
const retransmitMs = 700;

/** Looks up a name's addresses on one DNS server. Returns `silent` if it doesn't respond. */
export async function queryServer(
  { netns, server, name, family, timeoutMs }: ServerQuery,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): Promise<ServerReply> {
  const question = questionFor(name, family === 4 ? recordType.A : recordType.AAAA);
  if (question === undefined) return { kind: "none" };
  const id = readUint16(random.bytes(2), 0);
  const received = Buffer.alloc(maxUdpBytes);
  let fd: number | undefined;
  try {
    fd = openUdpTo(netns, { ...server, port: 53 });
    const start = clock.monotonic();
    for (let sent = 0, timedOut = false; !timedOut; ) {
      if (clock.monotonic() >= start + sent * retransmitMs) {
        sendDatagram(fd, encodeUpstreamQuery(question, id, true));
        sent++;
      }
      await clock.sleep(pollMs);
      timedOut = clock.monotonic() >= start + timeoutMs;
      const length = sys.recvNow(fd, received, "name server");
      const reply = parseReply(received.subarray(0, length ?? 0), question, id);
      if (reply !== undefined) return reply;
    }
  } catch (error) {
    if (!isKernelError(error)) throw error;
  } finally {
    if (fd !== undefined) sys.close(fd);
  }
  return { kind: "silent" };
}

/** Returns a query for `localhost`, which any DNS server answers without recursion (RFC 6761 §6.3). */
export function localhostQuery(): Buffer {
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

/** Returns undefined if the message doesn't match the query. Truncated answers are used as is. */
function parseReply(message: Buffer, question: UpstreamQuestion, id: number): ServerReply | undefined {
  const reply = readUpstreamReply(message, question, id);
  if (reply.kind === "stray") return undefined;
  if (reply.kind === "answer") return addressesIn(reply, question.type);
  if (reply.kind !== "truncated") return { kind: "failed" };
  message.writeUInt16BE(readUint16(message, 2) & ~flag.TC, 2);
  const part = parseReply(message, question, id);
  return part?.kind === "addresses" ? part : { kind: "failed" };
}

/** TYPE and CLASS precede a record's TTL, and RDLENGTH follows it (RFC 1035 §4.1.3). */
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
