// Probes use ordinary sockets in the source's namespace, so they hit the same routes and rules as real
// traffic.

import {
  type Clock,
  familyOf,
  type IpAddress,
  parseAddress,
  type Random,
  waitUntil,
} from "../../../core/index.ts";
import {
  connectionState,
  inNetnsAt,
  internetChecksum,
  isKernelError,
  segmentsOf,
  socketAddress,
  sys,
} from "../../../linux/kernel/index.ts";
import { localhostQuery } from "../../../network/dns/index.ts";
import type { ProbeOutcome } from "../evidence.ts";
import type { Probe, ProbeRound, Sender, TraceTarget } from "../rpcs.ts";

/**
 * How long to wait for a reply. Allows for one retransmission after 1 s. The kernel retransmits TCP probes,
 * and weft retransmits the others.
 */
const replyTimeoutMs = 1900;
const retryMs = 1000;
/** How long to wait to see if the server closes a new connection, and the socket poll interval. */
const closeMs = 20;
const intervalMs = 4;

/** Per-family socket domain, IP header size and ICMP constants (RFC 792, RFC 4443 §4). */
const families = {
  4: { domain: sys.AF_INET, any: parseAddress("0.0.0.0"), ipBytes: 20, icmp: 1, request: 8, reply: 0 },
  6: { domain: sys.AF_INET6, any: parseAddress("::"), ipBytes: 40, icmp: 58, request: 128, reply: 129 },
} as const;
/** Header sizes for TCP with timestamps, and for UDP or an ICMP echo. */
const headerBytes = { tcp: 32, datagram: 8 } as const;
/** Fallback ports, above both Linux's default ephemeral range and weft's resolver port. */
const sparePorts = { from: 61_100, count: 4400 } as const;

/** Picks each probe's source port or ICMP echo ID. Ports are ephemeral, to look like real traffic. */
export function assignTags(
  netns: string,
  sender: Sender,
  targets: readonly IpAddress[],
  random: Random,
): Pick<TraceTarget, "probes" | "hasNoFreePort"> {
  const spare =
    sparePorts.from + (Buffer.from(random.bytes(2)).readUInt16BE() % (sparePorts.count - targets.length));
  const sockets: number[] = [];
  let hasNoFreePort = false;
  const tagFor = (address: IpAddress, at: number) => {
    if (sender.protocol === "icmp") return spare + at;
    const fd = open(netns, sender, address);
    sockets.push(fd);
    if (errnoOf(() => sys.bind(fd, socketAddress(families[familyOf(address)].any, 0), "probe")) === undefined)
      return sys.getsockname(fd).readUInt16BE(2);
    // bind() found no free port, but connect() can reuse ports, so try that before reporting port exhaustion.
    const errno =
      at === 0
        ? errnoOf(() => sys.connectNow(fd, socketAddress(address, sender.port ?? 0), address))
        : undefined;
    hasNoFreePort ||= errno === "EADDRNOTAVAIL" || errno === "EAGAIN";
    return spare + at;
  };
  try {
    const probes = targets.map((address, at) => ({ address, tag: tagFor(address, at) }));
    return { probes, hasNoFreePort };
  } finally {
    for (const fd of sockets) sys.close(fd);
  }
}

/** Sends a probe and waits for the reply. Throws KernelError only if socket setup fails. */
export async function sendProbe(
  netns: string,
  round: ProbeRound,
  probe: Probe,
  clock: Clock,
): Promise<ProbeOutcome> {
  const { address, tag } = probe;
  const fd = open(netns, round, address);
  try {
    if (round.protocol !== "icmp")
      sys.bind(fd, socketAddress(families[familyOf(address)].any, tag), `port ${tag}`);
    sys.connectNow(fd, socketAddress(address, round.port ?? 0), address);
    return { result: await (round.protocol === "tcp" ? probeTcp : probeDatagram)(fd, round, probe, clock) };
  } catch (error) {
    if (isKernelError(error) && error.call !== "bind") return { result: "error", errno: error.errnoName };
    if (error instanceof SocketError) return { result: "error", errno: error.message };
    throw error;
  } finally {
    sys.close(fd);
  }
}

/** A pending socket error. The message is the errno name. */
class SocketError extends Error {}

async function probeTcp(
  fd: number,
  { size }: ProbeRound,
  { address }: Probe,
  clock: Clock,
): Promise<ProbeOutcome["result"]> {
  const until = (condition: () => boolean, timeoutMs = replyTimeoutMs) =>
    waitUntil(clock, { timeoutMs, intervalMs }, condition);
  let state = connectionState(fd);
  const hasAnswer = () => {
    if (state === "pending") state = connectionState(fd);
    return state !== "pending";
  };
  if (!(await until(hasAnswer))) return "silent";
  if (state !== "connected" && state !== "closed") throw new SocketError(state);
  const hasEnded = () => {
    let length: number | undefined;
    return (
      errnoOf(() => {
        length = sys.recvNow(fd, Buffer.alloc(1), "probe", sys.MSG_PEEK);
      }) !== undefined || length === 0
    );
  };
  if (state === "closed" || (size === undefined && (await until(hasEnded, closeMs)))) return "closed";
  const isAcknowledged = () => segmentsOf(fd).unacknowledged === 0;
  if (size === undefined) {
    // Check that packets still pass after the handshake. A FIN is safe to send to any server.
    if (errnoOf(() => sys.shutdown(fd, sys.SHUT_WR)) !== undefined) return "closed";
    return (await until(isAcknowledged)) ? "answered" : "stalled";
  }
  // Send at most one MSS. More would travel as a GSO packet, which veths and bridges pass regardless of MTU.
  const bytes = Math.min(size - families[familyOf(address)].ipBytes - headerBytes.tcp, segmentsOf(fd).mss);
  // Use newlines as the payload, since most servers ignore empty lines.
  if (errnoOf(() => sys.sendNow(fd, Buffer.alloc(bytes, "\n"), bytes)) !== undefined) return "closed";
  return (await until(isAcknowledged)) ? "answered" : "silent";
}

async function probeDatagram(
  fd: number,
  round: ProbeRound,
  probe: Probe,
  clock: Clock,
): Promise<ProbeOutcome["result"]> {
  const message = buildMessage(round, probe);
  const { domain, reply } = families[familyOf(probe.address)];
  const received = Buffer.alloc(128);
  // EMSGSIZE from path MTU discovery isn't a failure: the kernel fragments the next packet.
  const unlessTooLarge = <T>(call: () => T) => {
    try {
      return call();
    } catch (error) {
      if (isKernelError(error, "EMSGSIZE")) return undefined;
      throw error;
    }
  };
  const isAnswered = () => {
    for (let count = 0; count < 1000; count++) {
      if (unlessTooLarge(() => sys.recvNow(fd, received, "probe")) === undefined) return false;
      // A raw socket receives all ICMP from the target, including the IP header for IPv4 (raw(7)).
      const echo = received.subarray(domain === sys.AF_INET ? ((received[0] ?? 0) & 0xf) * 4 : 0);
      if (round.protocol === "udp" || (echo[0] === reply && echo.readUInt16BE(4) === probe.tag)) return true;
    }
    return false;
  };
  for (const timeoutMs of [retryMs, replyTimeoutMs - retryMs]) {
    unlessTooLarge(() => sys.sendNow(fd, message, message.length));
    if (await waitUntil(clock, { timeoutMs, intervalMs }, isAnswered)) return "answered";
  }
  return "silent";
}

function buildMessage({ protocol, port, size = 0 }: ProbeRound, { address, tag }: Probe): Buffer {
  const { ipBytes, request } = families[familyOf(address)];
  const payload = protocol === "udp" && port === 53 ? localhostQuery() : Buffer.from("weft trace\n");
  const padding = Buffer.alloc(Math.max(0, size - ipBytes - headerBytes.datagram - payload.length), "\n");
  if (protocol === "udp") return Buffer.concat([payload, padding]);
  const echo = Buffer.concat([Buffer.of(request, 0, 0, 0, tag >> 8, tag & 0xff, 0, 1), payload, padding]);
  echo.writeUInt16BE(internetChecksum(echo), 2); // the kernel does this for ICMPv6
  return echo;
}

function open(netns: string, { protocol }: Sender, address: IpAddress): number {
  const { domain, icmp } = families[familyOf(address)];
  const type = { tcp: sys.SOCK_STREAM, udp: sys.SOCK_DGRAM, icmp: sys.SOCK_RAW }[protocol];
  return inNetnsAt(netns, () => sys.socket(domain, type | sys.SOCK_NONBLOCK, protocol === "icmp" ? icmp : 0));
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
