import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { PassThrough } from "node:stream";
import type { TestContext } from "node:test";
import type { UpgradeHandler } from "../../../src/api/index.ts";
import {
  type AttachedProcess,
  mergedOutput,
  systemClock,
  type TerminalSize,
} from "../../../src/core/index.ts";
import { type ChannelTarget, serveChannel } from "../../../src/services/exec/serve-channel.ts";

/** A fake attached process, driven by the test. */
export class FakeProcess implements AttachedProcess {
  readonly input = new PassThrough();
  readonly stdout = new PassThrough();
  readonly stderr = new PassThrough();
  /** The client's actions so far, such as `SIGINT`, `80x24` and "leave". */
  readonly events: string[] = [];
  readonly #exits = new PassThrough({ objectMode: true });
  readonly #status = once(this.#exits, "data").then(([{ status }]) => status);

  output = () => mergedOutput(this.stdout, this.stderr);
  exitStatus = () => this.#status;
  resize = ({ columns, rows }: TerminalSize) => void this.events.push(`${columns}x${rows}`);
  kill = (signal: string) => void this.events.push(signal);
  detach = () => void this.events.push("leave");

  exit(status: number | null): this {
    this.stdout.end();
    this.stderr.end();
    this.#exits.write({ status });
    return this;
  }
}

/** Serves exec, attach and port-forward requests using `target`. Calls to omitted methods reject. */
export function channelTo(
  target: Partial<ChannelTarget>,
  peer = "task web.1 on east",
  clock = systemClock,
): UpgradeHandler {
  const unexpected = () => Promise.reject(new Error("the test does not expect this request"));
  const full = { exec: unexpected, attach: unexpected, connect: unexpected, ...target };
  return { peer, take: (connection) => serveChannel(connection, full, clock) };
}

/** Starts a loopback server for the duration of a test. Returns a function that connects to it. */
export async function serverFor(
  t: TestContext,
  serve: (socket: Socket) => void,
): Promise<() => Promise<Socket>> {
  const server = createServer({ allowHalfOpen: true }, (socket) => serve(socket.on("error", () => {})));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo; // TCP listener
  return async () => {
    const socket = connect({ port, host: "127.0.0.1", allowHalfOpen: true });
    await once(socket, "connect");
    return socket;
  };
}
