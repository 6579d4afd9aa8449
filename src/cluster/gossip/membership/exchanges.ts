import { isWeftError, messageOf, WeftError } from "../../../core/index.ts";
import { type SocketAddress, type Stream, socketAddressText, type Transport } from "../transport/index.ts";
import {
  encodeAck,
  encodeError,
  encodePing,
  encodePushPull,
  encodeStreamUserMessage,
  type Ping,
  type PushNode,
  type PushPull,
  type StreamMessage,
  StreamReader,
  wrapStreamMessage,
} from "../wire/index.ts";
import type { Refusal } from "./counters.ts";
import { IncomingStreams } from "./incoming-streams.ts";
import { stateNumber } from "./member-record.ts";
import type { MemberStates } from "./member-states.ts";
import type { NodeContext } from "./node-context.ts";
import { areCompatible } from "./versions.ts";

/** Dependencies of {@link Exchanges}. */
export interface ExchangesParts {
  readonly context: NodeContext;
  readonly transport: Transport;
  readonly memberStates: MemberStates;
}

/** Called once when an exchange ends. `failure` is undefined on success. */
type Done = (failure?: WeftError) => void;

/**
 * Communication over TCP: push/pulls of the whole state, reliable user messages, and pings of members that do not
 * answer over UDP. Each exchange has its own connection.
 */
export class Exchanges {
  readonly #parts: ExchangesParts;
  readonly #incoming: IncomingStreams;

  constructor(parts: ExchangesParts) {
    this.#parts = parts;
    this.#incoming = new IncomingStreams(parts.context);
  }

  /** Sends this node's whole state to the node at `to` and merges the state that it answers with. */
  pushPull(to: SocketAddress, join: boolean, done: Done): void {
    const { counters, profile } = this.#parts.context;
    const finish: Done = (failure) => {
      if (failure === undefined) counters.pushPulls++;
      else counters.failedPushPulls++;
      done(failure);
    };
    const handleAnswer = (answer: StreamMessage) => {
      if (answer.kind === "error") throw unreachable(to, answer.error);
      if (answer.kind !== "pushPull")
        throw unreachable(to, `the node answered with a ${answer.kind} message`);
      this.#merge(answer.pushPull, socketAddressText(to));
    };
    this.#request(to, profile.tcpTimeout, () => this.#localState(join), finish, handleAnswer);
  }

  /** Pings the node at `to` over TCP. `answered` runs only if the node answers within `timeout` ms. */
  ping(to: SocketAddress, ping: Ping, timeout: number, answered: () => void): void {
    const finish: Done = (failure) => {
      if (failure === undefined) answered();
    };
    const handleAnswer = (answer: StreamMessage) => {
      if (answer.kind !== "ack" || answer.ack.seqNo !== ping.seqNo)
        throw unreachable(to, "the node did not answer the ping");
    };
    this.#request(to, timeout, () => encodePing(ping), finish, handleAnswer);
  }

  /**
   * Sends a user message. On success `done` runs when the message was written to the connection; the peer may not have
   * read it yet.
   */
  sendUserMessage(to: SocketAddress, message: Uint8Array, done: Done): void {
    const { tcpTimeout } = this.#parts.context.profile;
    this.#request(to, tcpTimeout, () => encodeStreamUserMessage(message), done);
  }

  /** Answers the request on an incoming connection. */
  serve(stream: Stream): void {
    this.#parts.context.counters.streamsAccepted++;
    this.#incoming.read(stream, (message) => this.#answer(stream, message));
  }

  #answer(stream: Stream, message: StreamMessage): void {
    const { context } = this.#parts;
    const reply = (bytes: Uint8Array) => this.#write(stream, wrapStreamMessage(context.keyring, bytes));
    switch (message.kind) {
      case "pushPull": {
        reply(this.#localState(message.pushPull.join));
        stream.end();
        try {
          this.#merge(message.pushPull, socketAddressText(stream.remote));
        } catch (error) {
          context.peerLog.warn("did not merge a push/pull", socketAddressText(stream.remote), {
            error: messageOf(error),
          });
        }
        return;
      }
      case "ping":
        if (message.ping.node === "" || message.ping.node === context.self)
          reply(encodeAck({ seqNo: message.ping.seqNo, payload: new Uint8Array(0) }));
        else {
          this.#refuse("wrongNode", stream, message.ping.node);
          reply(encodeError(`this node is not ${message.ping.node}`));
        }
        stream.end();
        return;
      case "user":
        stream.end();
        try {
          context.delegate.received(message.message);
        } catch (error) {
          this.#refuse("malformed", stream, messageOf(error)); // the delegate throws nothing else
        }
        return;
      default:
        this.#refuse("malformed", stream, `unexpected ${message.kind} message`);
        stream.destroy();
    }
  }

  /**
   * Connects to `to`, sends the result of `encodeRequest`, and passes the answer to `handleAnswer`, which throws to
   * refuse it. Without `handleAnswer`, waits until the peer closes the stream. Otherwise a peer that never reads could make this node
   * keep any number of messages.
   */
  #request(
    to: SocketAddress,
    timeout: number,
    encodeRequest: () => Buffer,
    done: Done,
    handleAnswer?: (answer: StreamMessage) => void,
  ): void {
    const { context, transport } = this.#parts;
    let isOver = false;
    const finish = (failure?: WeftError) => {
      if (isOver) return;
      isOver = true;
      cancelTimeout();
      close();
      done(failure);
    };
    const opened = (stream: Stream) => {
      if (isOver) return stream.destroy();
      const reader = new StreamReader(context.keyring);
      stream.listen({
        data: (chunk) => {
          if (isOver || handleAnswer === undefined) return;
          // An answer counts like a request, because a member can make this node ask.
          if (context.hooks.hasTimeFor?.(to.address) === false)
            return finish(unreachable(to, "its address has used up its share of this node's time"));
          const began = context.timers.monotonic();
          this.#readAnswer(reader, chunk, to, handleAnswer, finish);
          if (isOver) context.hooks.spent?.(to.address, context.timers.monotonic() - began);
        },
        closed: () => finish(handleAnswer && unreachable(to, "the connection was closed")),
      });
      this.#write(stream, wrapStreamMessage(context.keyring, encodeRequest()));
    };
    const cancelTimeout = context.timers.after(timeout, () =>
      finish(unreachable(to, `no answer within ${timeout} ms`)),
    );
    const close = transport.dial(to, { opened, failed: (why) => finish(unreachable(to, why)) });
  }

  #readAnswer(
    reader: StreamReader,
    chunk: Uint8Array,
    from: SocketAddress,
    handleAnswer: (answer: StreamMessage) => void,
    finish: Done,
  ): void {
    const { counters } = this.#parts.context;
    counters.bytesReceived += chunk.length;
    const progress = reader.push(chunk);
    if (progress.kind === "more") return;
    if (progress.kind === "refused") {
      counters.refused[progress.why]++;
      finish(unreachable(from, progress.detail));
      return;
    }
    try {
      handleAnswer(progress.message);
    } catch (error) {
      finish(isWeftError(error) ? error : unreachable(from, messageOf(error)));
      return;
    }
    finish();
  }

  #write(stream: Stream, bytes: Buffer): void {
    this.#parts.context.counters.bytesSent += bytes.length;
    stream.write(bytes);
  }

  #localState(join: boolean): Buffer {
    const { table, delegate } = this.#parts.context;
    const nodes: PushNode[] = [];
    for (const { name, addressBytes, port, meta, incarnation, state, versions } of table.all())
      nodes.push({
        node: name,
        address: addressBytes,
        port,
        meta,
        incarnation,
        state: stateNumber(state),
        versions,
      });
    return encodePushPull({ join, nodes, userState: delegate.localState(join) });
  }

  /** Throws GOSSIP_PROTOCOL when the protocol versions are incompatible or a hook refuses the merge. */
  #merge({ nodes, join, userState }: PushPull, from: string): void {
    const { context, memberStates } = this.#parts;
    this.#checkVersions(nodes);
    memberStates.merge(nodes, from);
    if (userState.length > 0) context.delegate.mergeState(userState, join);
  }

  /** Throws GOSSIP_PROTOCOL if there are living nodes on the other side, but this node understands none of them. */
  #checkVersions(nodes: readonly PushNode[]): void {
    const { versions: own, counters } = this.#parts.context;
    const living = nodes.filter(({ state }) => state === 0);
    const [first] = living;
    if (first === undefined || living.some(({ versions }) => areCompatible(own, versions))) return;
    counters.refused.protocol++;
    const [list, ownList] = [first.versions, own].map((versions) => [...versions].join("."));
    throw new WeftError(
      "GOSSIP_PROTOCOL",
      `node ${JSON.stringify(first.node)} has the gossip versions ${list}, which do not go with this node's ${ownList}`,
    );
  }

  #refuse(why: Refusal, { remote }: Stream, detail = ""): void {
    this.#parts.context.peerLog.refuse("a gossip stream", socketAddressText(remote), why, detail);
  }
}

function unreachable(to: SocketAddress, why: string): WeftError {
  return new WeftError("GOSSIP_UNREACHABLE", `gossip with ${socketAddressText(to)}: ${why}`);
}
