import { type Duplex, Writable } from "node:stream";
import { z } from "zod";
import type { ExecCreate } from "../../api/index.ts";
import { type Clock, type OutputPiece, systemClock, type TerminalSize, waitUntil } from "../../core/index.ts";
import type { EngineApi } from "../../engines/index.ts";
import { type ExecProcess, hangUp } from "../../runtime/index.ts";
import { outputPieces } from "./engine-messages.ts";

const Created = z.object({ Id: z.string() });
const Inspected = z.object({ Running: z.boolean(), Pid: z.number(), ExitCode: z.number().nullable() });
type Inspected = z.infer<typeof Inspected>;

/** How long an engine may take to note that a program has started or ended, in ms. */
const noticeMs = 5000;

/** Has Docker or Podman start a program in a container, for a client. It gets a terminal if `terminal` is given. Throws ENGINE. */
export async function execByEngine(
  api: EngineApi,
  container: string,
  { Args: Cmd, Env, User, WorkingDir, Privileged }: ExecCreate,
  terminal: TerminalSize | undefined,
  clock: Clock = systemClock,
): Promise<ExecProcess> {
  const tty = { Tty: terminal !== undefined, ConsoleSize: terminal && [terminal.rows, terminal.columns] };
  const streams = { AttachStdin: true, AttachStdout: true, AttachStderr: true };
  const config = { Cmd, Env, User, WorkingDir, Privileged, ...tty, ...streams };
  const { Id } = Created.parse(JSON.parse(await api.post(`/containers/${container}/exec`, config)));
  const podmanSize = { h: terminal?.rows, w: terminal?.columns };
  const connection = await api.hijack(`/exec/${Id}/start`, { ...tty, ...podmanSize });
  const program = new EngineProgram({ api, path: `/exec/${Id}`, connection, hasTerminal: tty.Tty, clock });
  // Docker 20.10 takes no size at the start. The program may have ended before it gets one.
  if (terminal !== undefined) program.resize(terminal).catch(() => {});
  return program;
}

interface ProgramParts {
  readonly api: EngineApi;
  /** The program's path in the engine's API. */
  readonly path: string;
  readonly connection: Duplex;
  readonly hasTerminal: boolean;
  readonly clock: Clock;
}

/** A program that an engine has started. The engine's API cannot send it a signal, so weft does that by its pid. */
class EngineProgram implements ExecProcess {
  readonly input: Writable;
  readonly #parts: ProgramParts;
  readonly #status: Promise<number | null>;
  #hasEnded = false;
  /** The last size that was asked for. Two requests may overtake each other. */
  #size: TerminalSize | undefined;

  constructor(parts: ProgramParts) {
    const { connection, hasTerminal } = parts;
    this.#parts = parts;
    this.input = new Writable({
      // A program may end before its input does. If write() then failed, Node would drop the program's last output.
      write: (chunk, encoding, done) => connection._write(chunk, encoding, done),
      final: (done) => {
        if (!hasTerminal) connection.end(); // the end of a terminal's input would end its output too
        done();
      },
    });
    this.#status = this.#awaitEnd();
    this.#status.catch(() => {}); // a client that has left does not ask for it
  }

  output(): AsyncIterable<OutputPiece> {
    return outputPieces(chunksOf(this.#parts.connection), this.#parts.hasTerminal);
  }

  exitStatus(): Promise<number | null> {
    return this.#status;
  }

  async resize(size: TerminalSize): Promise<void> {
    const { api, path } = this.#parts;
    this.#size = size;
    if ((await this.#pid()) !== undefined)
      await api.post(`${path}/resize?h=${this.#size.rows}&w=${this.#size.columns}`);
  }

  async kill(signal: NodeJS.Signals): Promise<void> {
    const pid = await this.#pid();
    if (pid !== undefined) process.kill(pid, signal);
  }

  /** Ends the program first, because it would take the connection's end for that of its input. */
  async leave(): Promise<void> {
    const { connection, clock } = this.#parts;
    try {
      const pid = await this.#pid();
      if (pid !== undefined) await hangUp([pid], clock);
    } finally {
      connection.destroy();
    }
  }

  async pid(): Promise<number | undefined> {
    const { api, path } = this.#parts;
    return (await api.get(`${path}/json`, Inspected)).Pid || undefined;
  }

  async close(): Promise<void> {
    this.#parts.connection.destroy();
  }

  async #awaitEnd(): Promise<number | null> {
    await new Promise((resolve) => this.#parts.connection.once("end", resolve).once("close", resolve));
    const { Running, ExitCode } = await this.#stateWhen((state) => !state.Running);
    this.#hasEnded = !Running;
    return Running ? null : ExitCode;
  }

  /** Returns the program's pid on the host, or undefined once it has ended. */
  async #pid(): Promise<number | undefined> {
    if (this.#hasEnded) return undefined;
    const { Running, Pid } = await this.#stateWhen((state) => state.Pid > 0 || this.#hasEnded);
    return Running && Pid > 0 ? Pid : undefined;
  }

  /** Returns the first state that `isReached`, or the last one if the engine takes too long. */
  async #stateWhen(isReached: (state: Inspected) => boolean): Promise<Inspected> {
    const { api, path, clock } = this.#parts;
    let state: Inspected = { Running: false, Pid: 0, ExitCode: null };
    await waitUntil(clock, { withinMs: noticeMs, everyMs: 50 }, async () => {
      state = await api.get(`${path}/json`, Inspected);
      return isReached(state);
    });
    return state;
  }
}

/** Yields all that the engine has sent. An engine resets the connection of a program that has left some input unread. */
async function* chunksOf(connection: Duplex): AsyncIterable<Buffer> {
  try {
    yield* connection.iterator({ destroyOnReturn: false });
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "ECONNRESET")) throw error;
    for (let rest = connection.read(); rest !== null; rest = connection.read()) yield rest;
  }
}
