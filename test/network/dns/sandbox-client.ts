import assert from "node:assert/strict";
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { Socket as TcpSocket } from "node:net";
import type { RecordType } from "dns-packet";
import { parseAddress } from "../../../src/core/index.ts";
import { openTcpFor, openUdpTo, type SocketPeer, sendDatagram } from "../../../src/linux/kernel/sockets.ts";
import type { TestNetns } from "../../support/netns-fixture.ts";
import { framed, TcpClient } from "./clients.ts";
import { type DecodedResponse, dataOf, decodeResponse, queryFor } from "./samples.ts";

/** The resolver address in every test sandbox. */
export const resolver: SocketPeer = { address: parseAddress("127.0.0.11"), port: 61_053 };

/** How long to wait for a response before failing the test. */
const timeoutMs = 10_000;

/** Opens a TCP connection to the resolver in a network namespace. */
export function openTcpIn(netns: TestNetns): Promise<TcpClient> {
  const fd = openTcpFor(netns.path, resolver);
  const options = { fd, readable: true, writable: true, pauseOnCreate: true }; // see src/network/dns/forward/linux-sockets.ts
  const socket = new TcpSocket(options);
  socket.connect({ host: resolver.address, port: resolver.port });
  const client = TcpClient.over(socket);
  socket.resume();
  return client;
}

/** A well-behaved client in a namespace. Sends one query at a time and expects a response to each. */
export class SandboxClient {
  readonly #netns: TestNetns;
  readonly #fd: number;
  readonly #socket: Socket;
  #lastId = 0;
  answered = 0;

  constructor(netns: TestNetns) {
    this.#netns = netns;
    this.#fd = openUdpTo(netns.path, resolver);
    this.#socket = createSocket("udp4");
    this.#socket.bind({ fd: this.#fd, exclusive: true });
  }

  /** Sends one UDP query with no retries. Rejects on timeout. */
  async ask(name: string, type: RecordType = "A"): Promise<DecodedResponse> {
    const id = ++this.#lastId & 0xffff;
    const answer = once(this.#socket, "message", { signal: AbortSignal.timeout(timeoutMs) });
    sendDatagram(this.#fd, queryFor(name, type, { id })); // Node does not know that the socket is connected
    const [reply] = (await answer) as [Buffer]; // the "message" event arguments
    const response = decodeResponse(reply);
    assert.equal(response.id, id);
    this.answered++;
    return response;
  }

  /** Sends a query over a new TCP connection. */
  async askTcp(name: string): Promise<DecodedResponse> {
    const client = await openTcpIn(this.#netns);
    const timer = setTimeout(() => client.socket.destroy(), timeoutMs);
    try {
      client.socket.write(framed(queryFor(name)));
      const [reply] = await client.take(1);
      this.answered++;
      return decodeResponse(reply);
    } finally {
      clearTimeout(timer);
      await client.close();
    }
  }

  /** Checks that a local name resolves over UDP and TCP, and that a forwarded name resolves. */
  async checkDns(forwarded: string, address: string): Promise<void> {
    assert.deepEqual(dataOf(await this.ask("web")), ["10.0.0.1"]);
    assert.deepEqual(dataOf(await this.askTcp("web")), ["10.0.0.1"]);
    assert.deepEqual(dataOf(await this.ask(forwarded)), [address]);
  }

  close(): void {
    this.#socket.close();
  }
}
