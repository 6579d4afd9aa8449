// Probes use sockets in the source's namespace, so they hit the same routes and rules as real traffic.
//
// Measuring loss and the MTU takes many packets, and large ones. For TCP, those are SYN segments from a raw
// socket. The server's kernel replies and discards any padding, and the source's kernel resets the half-open
// connection, so the application sees nothing.

import { Socket } from "node:net";
import type { SecureContext } from "node:tls";
import {
  addressToBytes,
  type Clock,
  familyOf,
  type IpAddress,
  parseAddress,
  type Random,
  waitUntil,
} from "../../../core/index.ts";
import {
  bpf,
  connectionState,
  encodeBpf,
  inNetnsAt,
  internetChecksum,
  isKernelError,
  socketAddress,
  sys,
  tcpInfoOf,
} from "../../../linux/kernel/index.ts";
import { localhostQuery } from "../../../network/dns/index.ts";
import type { ProbeOutcome } from "../protocol/evidence.ts";
import type { Packet, Probe, ProbeSpec, Sender } from "../protocol/rpcs.ts";
import { timeRequest } from "./http-request.ts";

/**
 * How long to wait for a reply. Allows for one retransmission after 1 s. The kernel retransmits for TCP
 * connections, and weft retransmits other probes.
 */
const replyTimeoutMs = 1900;
const retryMs = 1000;
/** How long to wait to see if the server closes a new connection, and the socket poll interval. */
const closeMs = { usual: 20, hold: 250 } as const;
const intervalMs = 4;
const maxPartingBytes = 250;

/** Per-family socket domain, IP header size and ICMP constants (RFC 792, RFC 4443 §4). */
const families = {
  4: { domain: sys.AF_INET, any: parseAddress("0.0.0.0"), ipBytes: 20, icmp: 1, request: 8, reply: 0 },
  6: { domain: sys.AF_INET6, any: parseAddress("::"), ipBytes: 40, icmp: 58, request: 128, reply: 129 },
} as const;
/** The MTU, MTU_DISCOVER and RECVFRAGSIZE socket options (ip(7), ipv6(7)). */
const options = {
  4: { level: sys.IPPROTO_IP, mtu: 14, mtuDiscover: 10, fragmentSize: 25 },
  6: { level: sys.IPPROTO_IPV6, mtu: 24, mtuDiscover: 23, fragmentSize: 77 },
} as const;
const PMTUDISC_DO = 2;
/** Fallback ports, above both Linux's default ephemeral range and weft's resolver port. */
const sparePorts = { from: 61_100, count: 4400 } as const;
/** Enough for about 20 traces of a blocked path. */
const maxRecentPorts = 1024;

/**
 * Picks each probe's source port or ICMP echo ID. Ports are ephemeral, to look like real traffic.
 *
 * Skips `recentPorts` and adds the new ones to it. An unreplied probe stays in conntrack for two minutes, and
 * a probe from the same port would inherit its NAT mapping and TCP window.
 */
export function assignTags(
  netns: string,
  sender: Sender,
  packets: readonly Packet[],
  random: Random,
  recentPorts: Set<number>,
): { readonly probes: Probe[]; readonly hasNoFreePort: boolean } {
  const spare =
    sparePorts.from + (Buffer.from(random.bytes(2)).readUInt16BE() % (sparePorts.count - packets.length));
  const sockets: number[] = [];
  let hasNoFreePort = false;
  const tagFor = (address: IpAddress, at: number): number => {
    if (sender.protocol === "icmp") return spare + at;
    const fd = open(netns, sender.protocol, address);
    sockets.push(fd);
    if (
      errnoOf(() => sys.bind(fd, socketAddress(families[familyOf(address)].any, 0), "probe")) === undefined
    ) {
      const port = sys.getsockname(fd).readUInt16BE(2);
      if (recentPorts.has(port)) return tagFor(address, at); // the open socket keeps the port from recurring
      recentPorts.add(port);
      return port;
    }
    // bind() found no free port, but connect() can reuse ports, so try that before reporting port exhaustion.
    const errno =
      sockets.length === 1
        ? errnoOf(() => sys.connectNow(fd, socketAddress(address, sender.port ?? 0), address))
        : undefined;
    hasNoFreePort ||= errno === "EADDRNOTAVAIL" || errno === "EAGAIN";
    return spare + at;
  };
  try {
    const probes = packets.map((packet, at) => ({ ...packet, tag: tagFor(packet.address, at) }));
    return { probes, hasNoFreePort };
  } finally {
    for (const fd of sockets) sys.close(fd);
    for (const port of [...recentPorts].slice(0, -maxRecentPorts)) recentPorts.delete(port);
  }
}

/** Sends a probe and waits for the reply. Throws KernelError only if socket setup fails. */
export async function sendProbe(
  netns: string,
  spec: ProbeSpec & { readonly trust?: SecureContext | undefined },
  probe: Probe,
  clock: Clock,
): Promise<ProbeOutcome> {
  const { protocol, kind, request, port = 0, timeoutMs = replyTimeoutMs } = spec;
  const { address, tag } = probe;
  const type = protocol === "tcp" && (kind === "packet" || kind === "sample") ? "syn" : protocol;
  const isRaw = type === "syn" || type === "icmp";
  const startedAt = clock.monotonic();
  const fd = open(netns, type, address);
  let stream: Socket | undefined; // takes over the descriptor
  try {
    if (!isRaw) sys.bind(fd, socketAddress(families[familyOf(address)].any, tag), `port ${tag}`);
    sys.connectNow(fd, socketAddress(address, isRaw ? 0 : port), address);
    if (type !== "tcp") return await exchangePacket(fd, spec, probe, clock);

    await waitUntil(clock, { timeoutMs: replyTimeoutMs, intervalMs }, () => !tcpInfoOf(fd).isConnecting);
    const state = connectionState(fd);
    if (state === "pending") return { result: "silent" };
    if (state === "closed") return afterReset(fd, probe);
    if (state !== "connected") return { result: "error", errno: state };
    if (request === undefined) return await closeConnection(fd, spec, probe, clock);

    const Connect = clock.monotonic() - startedAt;
    stream = new Socket({ fd });
    const http = await timeRequest(stream, request, { port, timeoutMs, trust: spec.trust }, clock);
    return {
      result: http.failure ? "stalled" : "replied",
      http: { ...http, timings: { Connect, ...http.timings } },
    };
  } catch (error) {
    if (!isKernelError(error) || error.call === "bind") throw error;
    return ["ECONNRESET", "ENOTCONN"].includes(error.errnoName)
      ? afterReset(fd, probe)
      : { result: "error", errno: error.errnoName };
  } finally {
    if (stream === undefined) sys.close(fd);
    else stream.destroy();
  }
}

/** Checks that a connection survives its handshake. A FIN is safe to send to any server. */
async function closeConnection(
  fd: number,
  { kind }: ProbeSpec,
  probe: Probe,
  clock: Clock,
): Promise<ProbeOutcome> {
  const until = (timeoutMs: number, condition: () => boolean) =>
    waitUntil(clock, { timeoutMs, intervalMs }, condition);
  const path = pathOf(fd, probe);
  const isClosed = () => {
    const { isEstablished } = tcpInfoOf(fd); // read first, so that a reset before the peek makes it throw
    return sys.recvNow(fd, Buffer.alloc(1), "probe", sys.MSG_PEEK) === 0 || !isEstablished;
  };
  if (await until(path.rttMs + (kind === "hold" ? closeMs.hold : closeMs.usual), isClosed)) {
    const parting = partingOf(fd);
    return { result: parting === undefined ? "closed" : "replied", parting, ...path };
  }
  sys.shutdown(fd, sys.SHUT_WR);
  const isAcknowledged = await until(replyTimeoutMs, () => tcpInfoOf(fd).unacknowledged === 0);
  return { result: isAcknowledged ? "replied" : "stalled", ...path };
}

/** A reset that follows a greeting is just an abrupt way to close. */
function afterReset(fd: number, probe: Probe): ProbeOutcome {
  const result = tcpInfoOf(fd).receivedBytes > 0 ? "closed" : "reset";
  return { result, parting: partingOf(fd), ...pathOf(fd, probe) };
}

/** Returns the printable part of what a server sent on a connection that it has closed, if it sent anything. */
function partingOf(fd: number): string | undefined {
  if (tcpInfoOf(fd).receivedBytes <= 1) return undefined; // a FIN counts as a byte
  const bytes = Buffer.alloc(maxPartingBytes);
  errnoOf(() => sys.recvNow(fd, bytes, "probe")); // a reset may have discarded it
  return bytes
    .toString("latin1")
    .replace(/[^!-~]+/g, " ")
    .trim();
}

function pathOf(fd: number, { address }: Probe) {
  const { rttMs, segmentBytes } = tcpInfoOf(fd);
  return { rttMs, maxBytes: families[familyOf(address)].ipBytes + segmentBytes };
}

/** Sends a SYN, a UDP datagram or a ping, and waits for the reply. */
async function exchangePacket(
  fd: number,
  spec: ProbeSpec,
  probe: Probe,
  clock: Clock,
): Promise<ProbeOutcome> {
  const { protocol, kind, timeoutMs = replyTimeoutMs } = spec;
  const { level, mtu, mtuDiscover, fragmentSize } = options[familyOf(probe.address)];
  const maxBytes = sys.getsockoptNumber(fd, level, mtu);
  sys.setsockopt(fd, level, fragmentSize, 1);
  if (protocol === "tcp") sys.setsockopt(fd, level, mtuDiscover, PMTUDISC_DO);
  const message = protocol === "tcp" ? buildSyn(fd, spec, probe) : buildDatagram(spec, probe);
  const readReply = replyReader(fd, spec, probe, message.length);

  for (const waitMs of kind === "sample" ? [timeoutMs] : [retryMs, replyTimeoutMs - retryMs]) {
    const sentAt = clock.monotonic();
    let outcome: ProbeOutcome | undefined;
    try {
      sys.sendNow(fd, message, message.length);
      await waitUntil(clock, { timeoutMs: waitMs, intervalMs }, () => {
        outcome = readReply();
        return outcome !== undefined;
      });
    } catch (error) {
      if (!isKernelError(error, "EMSGSIZE")) throw error;
      // Path MTU discovery works. TCP would send smaller segments, and the next datagram is fragmented.
      if (protocol === "tcp") return { result: "replied", errno: "EMSGSIZE" };
    }
    if (outcome !== undefined) return { ...outcome, maxBytes, rttMs: clock.monotonic() - sentAt };
  }
  return { result: "silent", maxBytes };
}

/** A 64-bit struct msghdr, and the flag that reports discarded ancillary data (recvmsg(2)). */
const msghdr = { bytes: 56, flagsAt: 48, MSG_CTRUNC: 8 } as const;
/** The offset of the TCP flags, and two of them (RFC 9293 §3.1). */
const tcpFlags = { at: 13, syn: 0x02, reset: 0x04 } as const;

/** Returns a function that reads one packet, and returns the outcome if it is the probe's reply. */
function replyReader(
  fd: number,
  { protocol }: Sender,
  { address, tag }: Probe,
  sentBytes: number,
): () => ProbeOutcome | undefined {
  const family = families[familyOf(address)];
  // A raw socket receives all of its protocol's packets from the target, with the IP header for IPv4 (raw(7)).
  const start = family.domain === sys.AF_INET ? family.ipBytes : 0;
  const tagAt = start + (protocol === "tcp" ? 2 : 4);
  if (protocol !== "udp")
    sys.attachFilter(
      fd,
      encodeBpf([
        [bpf.loadHalf, 0, 0, tagAt],
        [bpf.jumpIfEqual, 0, 1, tag],
        [bpf.return, 0, 0, -1],
        [bpf.return, 0, 0, 0],
      ]),
    );
  const [header, packet] = [Buffer.alloc(msghdr.bytes), Buffer.alloc(start + sentBytes + 1)];
  // Discard what arrived before the filter was attached.
  for (let count = 0; count < 1000 && sys.recvNow(fd, packet, "probe") !== undefined; count++);
  return () => {
    if (sys.recvmsgNow(fd, header, sys.MSG_PEEK) === undefined) return undefined;
    const length = sys.recvNow(fd, packet, "probe") ?? 0;
    if (protocol === "tcp" && packet.readUInt8(start + tcpFlags.at) & tcpFlags.reset)
      return { result: "error", errno: "ECONNREFUSED" };
    if (protocol !== "icmp") return { result: "replied" };
    if (packet[start] !== family.reply) return undefined;
    // The only ancillary data requested is the fragment size of a reassembled packet.
    if (header.readUInt32LE(msghdr.flagsAt) & msghdr.MSG_CTRUNC)
      return { result: "replied", reply: "fragmented" };
    return { result: "replied", reply: length < start + sentBytes ? "truncated" : undefined };
  };
}

/** Builds a SYN segment with an MSS option, which some firewalls require (RFC 9293 §3.1). */
function buildSyn(fd: number, { port = 0 }: Sender, { address, tag, size = 0 }: Probe): Buffer {
  const headerBytes = 24;
  const segment = Buffer.alloc(Math.max(headerBytes, size - families[familyOf(address)].ipBytes));
  segment.writeUInt16BE(tag, 0);
  segment.writeUInt16BE(port, 2);
  segment.writeUInt16BE(tag, 4); // any sequence number will do
  segment.set([(headerBytes / 4) << 4, tcpFlags.syn, 0xff, 0xff], 12); // data offset, flags, window
  segment.set([2, 4, 1220 >> 8, 1220 & 0xff], 20);
  const local = sys.getsockname(fd);
  const source = familyOf(address) === 4 ? local.subarray(4, 8) : local.subarray(8, 24);
  const pseudoHeader = [
    source,
    addressToBytes(address),
    Buffer.of(0, sys.IPPROTO_TCP, segment.length >> 8, segment.length & 0xff),
  ];
  segment.writeUInt16BE(internetChecksum(Buffer.concat([...pseudoHeader, segment])), 16);
  return segment;
}

/** Builds a ping or a UDP payload. The payload is empty, except for DNS servers, which answer only queries. */
function buildDatagram({ protocol, port }: Sender, { address, tag, size = 0 }: Probe): Buffer {
  const { ipBytes, request } = families[familyOf(address)];
  const headerBytes = 8;
  const payload = protocol === "udp" && port === 53 ? localhostQuery() : Buffer.alloc(0);
  const padding = Buffer.alloc(Math.max(0, size - ipBytes - headerBytes - payload.length), "\n");
  if (protocol === "udp") return Buffer.concat([payload, padding]);
  const echo = Buffer.concat([Buffer.of(request, 0, 0, 0, tag >> 8, tag & 0xff, 0, 1), padding]);
  echo.writeUInt16BE(internetChecksum(echo), 2); // the kernel does this for ICMPv6
  return echo;
}

function open(netns: string, kind: Sender["protocol"] | "syn", address: IpAddress): number {
  const { domain, icmp } = families[familyOf(address)];
  const type = { tcp: sys.SOCK_STREAM, udp: sys.SOCK_DGRAM, icmp: sys.SOCK_RAW, syn: sys.SOCK_RAW }[kind];
  const protocol = { tcp: 0, udp: 0, icmp, syn: sys.IPPROTO_TCP }[kind];
  return inNetnsAt(netns, () => sys.socket(domain, type | sys.SOCK_NONBLOCK, protocol));
}

function errnoOf(call: () => unknown): string | undefined {
  try {
    call();
    return undefined;
  } catch (error) {
    if (isKernelError(error)) return error.errnoName;
    throw error;
  }
}
