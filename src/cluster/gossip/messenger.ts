import { type IpAddress, messageOf, minMtu } from "../../core/index.ts";
import { type Cipher, sealOverhead } from "./cipher.ts";
import type { GossipEnv } from "./environment.ts";
import { decode, encode, isResponse, type Message, type Request, type Response } from "./messages.ts";
import { SecureStream } from "./secure-stream.ts";
import type { SocketAddress, Stream, Transport } from "./transport/index.ts";

/** The largest UDP payload that fits any path: the minimum MTU less the IPv6 and UDP headers. */
const maxPacketBytes = minMtu.ipv6 - 40 - 8;
const timeoutMs = { udp: 4000, tcp: 10_000 } as const;
/** Beyond this many unauthenticated connections, the oldest is closed, so idle clients can't lock out peers. */
const maxUnauthenticated = 256;
const requestIdBytes = 6;
const warningIntervalMs = 10_000;

export interface MessengerInit extends GossipEnv {
  readonly transport: Transport;
  readonly cipher: Cipher;
  /** Handles a request, and returns the response if there is one. */
  readonly serve: (request: Request, from: IpAddress) => Promise<Response | undefined>;
  /** Called for each authenticated UDP packet. */
  readonly onPacket: (from: IpAddress) => void;
}

export function fitsInPacket(request: Request): boolean {
  return encode(["", request]).length + sealOverhead <= maxPacketBytes;
}

/** Exchanges encrypted requests and responses with other nodes, over UDP or TCP. */
export class Messenger {
  readonly counters = { bytesSent: 0, bytesReceived: 0 };
  readonly #init: MessengerInit;
  /** Callbacks that complete the requests in flight, by request ID. */
  readonly #pending = new Map<string, (response?: Response) => void>();
  /** Callbacks that close the unauthenticated connections, oldest first. */
  readonly #unauthenticated = new Set<() => void>();
  #nextWarning = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(init: MessengerInit) {
    this.#init = init;
  }

  start(): void {
    this.#init.transport.start({
      packet: (packet, { address }) => this.#receivePacket(packet, address),
      stream: (stream) => this.#accept(stream),
    });
  }

  /** Sends a UDP packet that needs no response. */
  notify(to: IpAddress, request: Request): void {
    this.#sendPacket(to, ["", request]);
  }

  /** Resolves with the response, or with undefined on a timeout or connection failure. */
  request(protocol: "udp" | "tcp", to: IpAddress, request: Request): Promise<Response | undefined> {
    if (this.#isClosed) return Promise.resolve(undefined);
    const { random, timers } = this.#init;
    const id = Buffer.from(random.bytes(requestIdBytes)).toString("base64url"); // random, to defeat replays
    return new Promise((resolve) => {
      let disconnect: (() => void) | undefined;
      const complete = (response?: Response) => {
        this.#pending.delete(id);
        cancelTimeout();
        disconnect?.();
        resolve(response);
      };
      const cancelTimeout = timers.after(timeoutMs[protocol], complete);
      this.#pending.set(id, complete);
      if (protocol === "udp") this.#sendPacket(to, [id, request]);
      else disconnect = this.#dial(to, [id, request], () => complete());
    });
  }

  /** Logs a problem with a peer's message. Throttled, so that a peer can't flood the log. */
  warn(from: IpAddress, reason: string): void {
    const { timers, log } = this.#init;
    if (timers.monotonic() < this.#nextWarning) return;
    this.#nextWarning = timers.monotonic() + warningIntervalMs;
    log.warn({ from, reason }, "ignoring gossip message");
  }

  /** Closes the transport. Requests in flight resolve with undefined. */
  close(): Promise<void> {
    this.#isClosed = true;
    for (const complete of this.#pending.values()) complete();
    return this.#init.transport.close();
  }

  #sendPacket(to: IpAddress, message: Message): void {
    const { transport, cipher } = this.#init;
    transport.send(this.#gossipPortOf(to), cipher.seal(this.#encode(message)));
  }

  #receivePacket(packet: Buffer, from: IpAddress): void {
    const plain = packet.length <= maxPacketBytes ? this.#init.cipher.open(packet) : undefined;
    if (plain === undefined) {
      this.warn(from, "not encrypted with a current gossip key");
      return;
    }
    this.#init.onPacket(from);
    this.#dispatch(plain, from, (response) => this.#sendPacket(from, response));
  }

  /** Sends a message on a new connection. Returns a function that closes the connection. */
  #dial(to: IpAddress, message: Message, closed: () => void): () => void {
    return this.#init.transport.dial(this.#gossipPortOf(to), {
      failed: closed,
      opened: (stream) => {
        const secure: SecureStream = new SecureStream(stream, this.#init.cipher, "client", {
          ready: () => secure.send(this.#encode(message)),
          message: (plain) => this.#dispatch(plain, to, closed),
          closed,
        });
      },
    });
  }

  #accept(stream: Stream): void {
    const close = () => {
      this.#unauthenticated.delete(close);
      cancelTimeout();
      stream.destroy();
    };
    const cancelTimeout = this.#init.timers.after(timeoutMs.tcp, close);
    const [closeOldest] = this.#unauthenticated;
    if (this.#unauthenticated.size >= maxUnauthenticated) closeOldest?.();
    this.#unauthenticated.add(close);
    const respond = (response: Message) => {
      secure.send(this.#encode(response));
      stream.end();
    };
    const secure = new SecureStream(stream, this.#init.cipher, "server", {
      authenticated: () => this.#unauthenticated.delete(close),
      message: (plain) => this.#dispatch(plain, stream.remote.address, respond),
      closed: close,
    });
  }

  #dispatch(plain: Buffer, from: IpAddress, respond: (response: Message) => void): void {
    this.counters.bytesReceived += plain.length + sealOverhead;
    const message = decode(plain);
    if (message === undefined) {
      this.warn(from, "malformed message");
      return;
    }
    const [id, body] = message;
    if (isResponse(body)) this.#pending.get(id)?.(body);
    else
      this.#init
        .serve(body, from)
        .then((response) => response && respond([id, response]))
        .catch((error: unknown) => this.warn(from, messageOf(error)));
  }

  #encode(message: Message): Buffer {
    const plain = encode(message);
    this.counters.bytesSent += plain.length + sealOverhead;
    return plain;
  }

  /** All nodes use the same port. Source ports are ignored, so peers can't direct traffic at other ports. */
  #gossipPortOf(address: IpAddress): SocketAddress {
    return { address, port: this.#init.transport.socketAddress.port };
  }
}
