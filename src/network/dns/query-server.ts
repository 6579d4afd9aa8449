import {
  addressFromBytes,
  type Clock,
  type Family,
  type IpAddress,
  type Random,
  resolverAddress,
} from "../../core/index.ts";
import { isKernelError, openTcpTo, openUdpTo, type SocketPeer, sys } from "../../linux/kernel/index.ts";
import { readUpstreamReply, type UpstreamAnswer } from "./forward/upstream-answer.ts";
import { encodeUpstreamQuery, type UpstreamQuestion } from "./forward/upstream-question.ts";
import { Framer } from "./framing.ts";
import { probeQueryId } from "./lookup-log.ts";
import { encodeName, readName } from "./name.ts";
import { classIn, type DnsTransport, flag, maxTcpBytes, rcode, readUint16, recordType } from "./protocol.ts";

/**
 * `none` is NXDOMAIN, `empty` is NODATA, and `failed` is any other response code. `silent` is a timeout, while
 * `unreachable` is an immediate socket error. `truncated` means that the retry over TCP failed.
 */
export const replyKinds = [
  "addresses",
  "none",
  "empty",
  "failed",
  "silent",
  "unreachable",
  "truncated",
] as const;

/** A DNS query result. */
export interface ServerReply {
  readonly kind: (typeof replyKinds)[number];
  readonly addresses?: readonly IpAddress[];
  readonly isAuthoritative?: boolean;
  /** The target of the first CNAME record. */
  readonly canonicalName?: string | undefined;
}

/** A query to a single DNS server, sent from the network namespace at `netns`. */
export interface ServerQuery {
  readonly netns: string;
  readonly server: Omit<SocketPeer, "port">;
  readonly name: string;
  readonly family: Family;
  readonly useEdns: boolean;
  readonly timeoutMs: number;
}

const pollMs = 3;
const retransmitMs = 700;

/** Looks up a name's addresses on one DNS server. Like libc, retries a truncated answer over TCP. */
export async function queryServer(
  query: ServerQuery,
  deps: { readonly clock: Clock; readonly random: Random },
  transport: DnsTransport = "udp",
): Promise<ServerReply> {
  const { netns, server, name, family, useEdns, timeoutMs } = query;
  const { clock, random } = deps;
  const question = questionFor(name, family === 4 ? recordType.A : recordType.AAAA);
  if (question === undefined) return { kind: "none" };
  const id = server.address === resolverAddress ? probeQueryId : readUint16(random.bytes(2), 0);
  const isTcp = transport === "tcp";
  const message = encodeUpstreamQuery(question, id, useEdns);
  const request = isTcp ? Buffer.of(message.length >> 8, message.length & 0xff, ...message) : message;
  const received = Buffer.alloc(maxTcpBytes);
  const framer = new Framer(maxTcpBytes);
  try {
    using socket = sys.own((isTcp ? openTcpTo : openUdpTo)(netns, { ...server, port: 53 }));
    const start = clock.monotonic();
    for (let sent = 0, leftMs = timeoutMs; leftMs > 0;) {
      const isDue = clock.monotonic() >= start + sent * retransmitMs;
      if (isDue && sys.sendNow(socket.fd, request, request.length) !== undefined) sent++;
      await clock.sleep(pollMs);
      leftMs = start + timeoutMs - clock.monotonic();
      const bytes = received.subarray(0, sys.recvNow(socket.fd, received, "name server") ?? 0);
      const reply = readUpstreamReply(isTcp ? nextMessage(framer, bytes) : bytes, question, id);
      if (reply.kind === "stray") continue;
      if (reply.kind === "answer") return addressesIn(reply, question.type);
      if (reply.kind !== "truncated") return { kind: "failed" };
      if (isTcp) break;
      return await queryServer({ ...query, timeoutMs: leftMs }, deps, "tcp");
    }
    return { kind: isTcp ? "truncated" : "silent" };
  } catch (error) {
    if (!isKernelError(error)) throw error;
    return { kind: isTcp ? "truncated" : "unreachable" };
  }
}

/** Returns a query for `localhost`, which any DNS server answers without recursion (RFC 6761 §6.3). */
export function localhostQuery(): Buffer {
  const bytes = Buffer.concat([Buffer.from("\x09localhost\0"), Buffer.of(0, recordType.A, 0, classIn)]);
  return encodeUpstreamQuery(
    { key: "", bytes, type: recordType.A, flags: flag.RD, dnssecOk: false },
    probeQueryId,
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

/** Returns no bytes until a message is complete. Copies `chunk`, whose buffer is reused. */
function nextMessage(framer: Framer, chunk: Uint8Array): Uint8Array {
  framer.push(Buffer.from(chunk));
  const frame = framer.next();
  return frame?.kind === "message" ? frame.message : Buffer.of();
}

/** TYPE and CLASS precede a record's TTL, and RDLENGTH follows it (RFC 1035 §4.1.3). */
function addressesIn(
  { message, counts, ttlOffsets, rcode: code }: UpstreamAnswer,
  type: number,
): ServerReply {
  if (code !== rcode.NOERROR) return { kind: "none" };
  const recordsOf = (wanted: number) =>
    ttlOffsets.slice(0, counts[0]).filter((ttl) => readUint16(message, ttl - 4) === wanted);
  const addresses = recordsOf(type)
    .map((ttl) => message.subarray(ttl + 6, ttl + 6 + readUint16(message, ttl + 4)))
    .filter(({ length }) => length === (type === recordType.A ? 4 : 16))
    .map((bytes) => addressFromBytes(bytes));
  const [canonicalName] = recordsOf(recordType.CNAME).map((ttl) => readName(message, ttl + 6)?.key);
  const isAuthoritative = (readUint16(message, 2) & flag.AA) !== 0;
  return { kind: addresses.length > 0 ? "addresses" : "empty", addresses, isAuthoritative, canonicalName };
}
