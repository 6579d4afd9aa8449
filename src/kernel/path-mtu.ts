import { type Clock, type IpAddress, isIpv4, leastMtu, type Random } from "../core/index.ts";
import { isKernelError } from "./kernel-error.ts";
import { socketAddress } from "./sockets.ts";
import * as sys from "./syscalls.ts";

/** The way from an address of this host to another host. */
export interface Path {
  readonly from: IpAddress;
  readonly to: IpAddress;
  /** The MTU of this host's link on the way, in bytes. */
  readonly linkMtu: number;
}

/** Sends echo requests of different sizes to one host. The sizes are those of the IP packets, in bytes. */
export interface Echoes {
  /** Sends a request that must not be fragmented. It may be lost. */
  request(size: number): void;
  /** Returns the sizes of the requests whose answers have arrived since the last call. */
  answered(): readonly number[];
}

/** How often a request is sent until it counts as too large. One of ten passes even if a third of all packets are lost. */
const tries = 10;
/** Time between two tries, in ms. */
const intervalMs = 50;
/** How long the last answer may take, in ms. */
const lastAnswerTimeoutMs = 500;
/** Time between two reads of the answers, in ms. */
const stepMs = 10;
/** How many sizes are tried at the same time. */
const sizesAtOnce = 16;

/**
 * Returns the size in bytes of the largest IP packet that travels to another host without being fragmented. Routers that
 * drop larger packets may do so without a word, so this host asks by ICMP echo requests. Returns undefined if the host
 * answers none, for example because a firewall drops them. Throws KernelError if this host cannot ask, and the signal's
 * reason.
 */
export async function findPathMtu(
  path: Path,
  { clock, random }: { readonly clock: Pick<Clock, "monotonic" | "sleep">; readonly random: Random },
  signal?: AbortSignal,
): Promise<number | undefined> {
  const echoes = new EchoSocket(path, random);
  try {
    return await largestEcho(echoes, path.linkMtu, clock, signal);
  } finally {
    echoes.close();
  }
}

/** The size of an echo that only asks whether a host is there, in bytes, and how long its answer may take, in ms. */
const ping = { bytes: 84, timeoutMs: 1000 };

/** Whether a host answers one ICMP echo request. Throws KernelError if this host cannot ask. */
export async function answersEcho(
  to: IpAddress,
  { clock, random }: { readonly clock: Pick<Clock, "sleep">; readonly random: Random },
): Promise<boolean> {
  const echoes = new EchoSocket({ to, linkMtu: ping.bytes }, random);
  try {
    echoes.request(ping.bytes);
    await clock.sleep(ping.timeoutMs);
    return echoes.answered().includes(ping.bytes);
  } finally {
    echoes.close();
  }
}

/**
 * Returns the largest size of at most `most` bytes that is answered. Undefined if there is none of at least 1280 bytes, which
 * pass everywhere (RFC 8200 §5): firewalls that let only small echoes through say nothing about the path.
 */
export async function largestEcho(
  echoes: Echoes,
  most: number,
  clock: Pick<Clock, "monotonic" | "sleep">,
  signal?: AbortSignal,
): Promise<number | undefined> {
  if ((await largestOf([most], echoes, clock, signal)) === most) return most;
  let answered = leastMtu.ipv6 - 1; // not yet in truth
  let tooLarge = most;
  while (tooLarge - answered > 1) {
    const step = Math.ceil((tooLarge - answered - 1) / sizesAtOnce);
    const sizes: number[] = [];
    for (let size = answered + 1; size < tooLarge; size += step) sizes.push(size);
    sizes.push(most); // again, because the path may have been interrupted until now
    answered = (await largestOf(sizes, echoes, clock, signal)) ?? answered;
    tooLarge = sizes.find((size) => size > answered) ?? tooLarge;
  }
  return answered < leastMtu.ipv6 ? undefined : answered;
}

/** Returns the largest of `sizes` that is answered. They ascend. Undefined if none is. */
async function largestOf(
  sizes: readonly number[],
  echoes: Echoes,
  clock: Pick<Clock, "monotonic" | "sleep">,
  signal: AbortSignal | undefined,
): Promise<number | undefined> {
  let largest: number | undefined;
  for (let sent = 1; sent <= tries; sent++) {
    const missing = sizes.filter((size) => size > (largest ?? 0));
    if (missing.length === 0) return largest;
    for (const size of missing) echoes.request(size);
    const end = clock.monotonic() + (sent < tries ? intervalMs : lastAnswerTimeoutMs);
    for (let isOver = false; !isOver && largest !== sizes.at(-1); ) {
      await clock.sleep(stepMs, signal);
      isOver = clock.monotonic() >= end; // before the read: after a pause of this process, the answers wait in the socket
      const answered = echoes.answered().filter((size) => sizes.includes(size)); // some hosts shorten their answers
      if (answered.length > 0) largest = Math.max(largest ?? 0, ...answered);
    }
  }
  return largest;
}

/** What ICMP and ICMPv6 need: RFC 792, RFC 4443 §4, and include/uapi/linux/{in,in6}.h for the socket's options. */
const families = {
  4: { domain: sys.AF_INET, protocol: 1, level: 0, mtuDiscover: 10, ipBytes: 20, request: 8, reply: 0 },
  6: {
    domain: sys.AF_INET6,
    protocol: 58,
    level: 41,
    mtuDiscover: 23,
    ipBytes: 40,
    request: 128,
    reply: 129,
  },
} as const;
/** Packets are never fragmented, whatever the kernel has heard about the path (IP_PMTUDISC_PROBE, IPV6_PMTUDISC_PROBE). */
const neverFragment = 3;
/** Size of the type, the code and the checksum, in bytes. */
const headerBytes = 4;

/** A raw socket that exchanges echoes with one host. */
class EchoSocket implements Echoes {
  readonly #fd: number;
  readonly #family: (typeof families)[4 | 6];
  /** Random bytes that follow the checksum of each request. No other machine knows them, so none can forge an answer. */
  readonly #content: Buffer;
  readonly #received: Buffer;

  constructor({ from, to, linkMtu }: Omit<Path, "from"> & Partial<Path>, random: Random) {
    this.#family = families[isIpv4(to) ? 4 : 6];
    const { domain, protocol, level, mtuDiscover, ipBytes } = this.#family;
    this.#content = Buffer.from(random.bytes(linkMtu - ipBytes - headerBytes));
    this.#received = Buffer.alloc(linkMtu + 1);
    this.#fd = sys.socket(domain, sys.SOCK_RAW | sys.SOCK_NONBLOCK, protocol);
    try {
      sys.setsockopt(this.#fd, level, mtuDiscover, neverFragment);
      if (from !== undefined) sys.bind(this.#fd, socketAddress(from, 0), from);
      sys.connect(this.#fd, socketAddress(to, 0), to);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  request(size: number): void {
    const { request, ipBytes } = this.#family;
    const message = Buffer.concat([
      Buffer.of(request, 0, 0, 0),
      this.#content.subarray(0, size - ipBytes - headerBytes),
    ]);
    message.writeUInt16BE(internetChecksum(message), 2); // the kernel writes that of ICMPv6
    lostIfRefused(() => sys.sendNow(this.#fd, message, message.length));
  }

  answered(): readonly number[] {
    const { domain, reply, ipBytes } = this.#family;
    const sizes: number[] = [];
    // A stranger's flood could keep the socket full for ever.
    for (let count = 0; count < 1000; count++) {
      const length = lostIfRefused(() => sys.recvNow(this.#fd, this.#received, "echoes"));
      if (length === undefined) break;
      // Only IPv4 sockets receive the IP header (raw(7)).
      const start = domain === sys.AF_INET ? ((this.#received[0] ?? 0) & 0xf) * 4 : 0;
      const message = this.#received.subarray(start, length);
      const content = message.subarray(headerBytes);
      if (message[0] === reply && content.equals(this.#content.subarray(0, content.length)))
        sizes.push(ipBytes + message.length);
    }
    return sizes;
  }

  close(): void {
    sys.close(this.#fd);
  }
}

/** Returns undefined instead of the kernel's refusal, such as EMSGSIZE for the link or EPERM of a firewall: a packet is lost. */
function lostIfRefused(call: () => number | undefined): number | undefined {
  try {
    return call();
  } catch (error) {
    if (isKernelError(error)) return undefined;
    throw error;
  }
}

/** The checksum of RFC 1071. */
export function internetChecksum(bytes: Buffer): number {
  let sum = 0;
  for (let i = 0; i < bytes.length; i++) sum += i % 2 === 0 ? (bytes[i] ?? 0) << 8 : (bytes[i] ?? 0);
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16);
  return ~sum & 0xffff;
}
