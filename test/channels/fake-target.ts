import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { PassThrough } from "node:stream";
import type { TestContext } from "node:test";
import type { Upgrade } from "../../src/api/index.ts";
import { type ChannelTarget, serveChannel } from "../../src/channels/serve-channel.ts";
import { type AttachedProcess, mergedOutput, systemClock, type TerminalSize } from "../../src/core/index.ts";

/** A process whose part a test plays. */
export class FakeProcess implements AttachedProcess {
  readonly input = new PassThrough();
  readonly stdout = new PassThrough();
  readonly stderr = new PassThrough();
  /** What its client has done, such as `SIGINT`, `80x24` and `leave`. */
  readonly events: string[] = [];
  readonly #exits = new PassThrough({ objectMode: true });
  readonly #status = once(this.#exits, "data").then(([{ status }]) => status);

  output = () => mergedOutput(this.stdout, this.stderr);
  exitStatus = () => this.#status;
  resize = ({ columns, rows }: TerminalSize) => void this.events.push(`${columns}x${rows}`);
  kill = (signal: string) => void this.events.push(signal);
  leave = () => void this.events.push("leave");

  exit(status: number | null): this {
    this.stdout.end();
    this.stderr.end();
    this.#exits.write({ status });
    return this;
  }
}

/** Returns the daemon's end of a channel to a target that has only some methods. */
export function channelTo(
  target: Partial<ChannelTarget>,
  peer = "task web.1 on east",
  clock = systemClock,
): Upgrade {
  const refuse = () => Promise.reject(new Error("the test does not expect this request"));
  const whole = { exec: refuse, attach: refuse, connect: refuse, ...target };
  return { peer, take: (connection) => serveChannel(connection, whole, clock) };
}

/** Starts a server on the loopback for one test. Returns what connects to it. */
export async function serverFor(
  t: TestContext,
  serve: (socket: Socket) => void,
): Promise<() => Promise<Socket>> {
  const server = createServer({ allowHalfOpen: true }, (socket) => serve(socket.on("error", () => {})));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo; // it listens on a port
  return async () => {
    const socket = connect({ port, host: "127.0.0.1", allowHalfOpen: true });
    await once(socket, "connect");
    return socket;
  };
}
