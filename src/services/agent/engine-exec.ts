import { type Duplex, Writable } from "node:stream";
import { z } from "zod";
import type { ExecCreate } from "../../api/index.ts";
import { type ExecProcess, hangUp, startError } from "../../containers/runtime/index.ts";
import {
  type Clock,
  type OutputChunk,
  type PipedInput,
  systemClock,
  type TerminalSize,
  WeftError,
  waitUntil,
} from "../../core/index.ts";
import type { EngineApi } from "../../engines/index.ts";
import { outputChunks } from "./engine-messages.ts";

const Created = z.object({ Id: z.string() });
const State = z.object({ Running: z.boolean(), Pid: z.number(), ExitCode: z.number().nullable() });
/** An exec instance reports its state at the top level, and a container under `State`. */
const Inspected = State.or(z.object({ State }).transform((container) => container.State));
type Inspected = z.infer<typeof Inspected>;

/** How long to wait for the engine to report that an exec process has started or exited. */
const stateTimeoutMs = 5000;
const startPollMs = 10;
const maxErrorBytes = 1024;

/** Starts an exec process through Docker or Podman, with a TTY if `terminal` is set. Throws ENGINE. */
export async function engineExec(
  api: EngineApi,
  container: string,
  { Args: Cmd, Env, User, WorkingDir, OpenStdin, Privileged }: ExecCreate,
  terminal: TerminalSize | undefined,
  clock: Clock = systemClock,
): Promise<ExecProcess> {
  const tty = { Tty: terminal !== undefined, ConsoleSize: terminal && [terminal.rows, terminal.columns] };
  // Leave stdin detached when there is no input: containerd can miss an EOF that arrives as the process starts.
  const streams = { AttachStdin: OpenStdin, AttachStdout: true, AttachStderr: true };
  const config = { Cmd, Env, User, WorkingDir, Privileged, ...tty, ...streams };
  const { Id } = Created.parse(JSON.parse(await api.post(`/containers/${container}/exec`, config)));
  const podmanSize = { h: terminal?.rows, w: terminal?.columns };
  const connection = await api.hijack(`/exec/${Id}/start`, { ...tty, ...podmanSize });
  const exec = new EngineExec({
    api,
    path: `/exec/${Id}`,
    connection,
    hasTerminal: tty.Tty,
    program: Cmd[0],
    clock,
  });
  // Docker 20.10 ignores the initial size. The resize can fail if the process has already exited.
  if (terminal !== undefined) exec.resize(terminal).catch(() => {});
  return exec;
}

/** Attaches to the main process of the container at `path`, which need not have started. Throws ENGINE. */
export async function engineAttach(api: EngineApi, path: string, hasTerminal: boolean): Promise<EngineExec> {
  const connection = await api.hijack(`${path}/attach?stream=1&stdin=1&stdout=1&stderr=1`, undefined);
  connection.once("end", () => connection.destroy()); // nobody detaches if the container fails to start
  return new EngineExec({ api, path, connection, hasTerminal, clock: systemClock });
}

interface EngineExecDeps {
  readonly api: EngineApi;
  /** The path of the exec instance or container in the engine API. */
  readonly path: string;
  readonly connection: Duplex;
  readonly hasTerminal: boolean;
  readonly program?: string | undefined;
  readonly clock: Clock;
}

/** A process under Docker or Podman. The engine API cannot signal an exec, so weft signals the PID directly. */
class EngineExec implements ExecProcess {
  readonly input: Writable;
  readonly pipedInput: PipedInput | undefined;
  readonly #deps: EngineExecDeps;
  readonly #status: Promise<number | null>;
  /** The last state, once the process has exited. */
  #end: Inspected | undefined;
  #firstLine: string | undefined;
  /** The most recently requested size, tracked because resize calls can complete out of order. */
  #size: TerminalSize | undefined;

  constructor(deps: EngineExecDeps) {
    const { connection, hasTerminal } = deps;
    this.#deps = deps;
    this.input = new Writable({
      // The process may exit before reading all input. Bypass write(), because a write error would make Node
      // discard the remaining output.
      write: (chunk, encoding, done) => connection._write(chunk, encoding, done),
      final: (done) => {
        if (!hasTerminal) connection.end(); // closing a TTY's input would also close its output
        done();
      },
    });
    if (!hasTerminal)
      this.pipedInput = { descriptor: connection, isBuffered: true, pid: () => this.#startedPid() };
    this.#status = this.#waitForExit();
    this.#status.catch(() => {}); // a disconnected client never awaits this
  }

  async *output(): AsyncIterable<OutputChunk> {
    for await (const chunks of outputChunks(chunksOf(this.#deps.connection), this.#deps.hasTerminal))
      for (const chunk of chunks) {
        this.#firstLine ??= Buffer.from(chunk.text.subarray(0, maxErrorBytes)).toString().split("\n")[0];
        yield chunk;
      }
  }

  launchError(): WeftError | undefined {
    const { api, program } = this.#deps;
    return this.#end && launchErrorOf(api.name, this.#end, this.#firstLine ?? "", program);
  }

  exitStatus(): Promise<number | null> {
    return this.#status;
  }

  async resize(size: TerminalSize): Promise<void> {
    const { api, path } = this.#deps;
    this.#size = size;
    if ((await this.#pid()) !== undefined)
      await api.post(`${path}/resize?h=${this.#size.rows}&w=${this.#size.columns}`);
  }

  async kill(signal: NodeJS.Signals): Promise<void> {
    const pid = await this.#pid();
    if (pid !== undefined) process.kill(pid, signal);
  }

  /** Stops the process before disconnecting, since it would mistake the disconnect for EOF on stdin. */
  async detach(): Promise<void> {
    const { connection, clock } = this.#deps;
    using cleanup = new DisposableStack();
    cleanup.defer(() => connection.destroy());
    const pid = await this.#pid();
    if (pid !== undefined) await hangUp([pid], clock);
  }

  async pid(): Promise<number | undefined> {
    const { api, path } = this.#deps;
    return (await api.get(`${path}/json`, Inspected)).Pid || undefined;
  }

  /** Waits for the process to start, however long that takes. Returns undefined if its connection has closed. */
  async #startedPid(): Promise<number | undefined> {
    const { connection, clock } = this.#deps;
    for (; !connection.readableEnded && !connection.destroyed; await clock.sleep(startPollMs)) {
      const pid = await this.pid();
      if (pid !== undefined && !connection.destroyed) return pid;
    }
    return undefined;
  }

  async close(): Promise<void> {
    this.#deps.connection.destroy();
  }

  async #waitForExit(): Promise<number | null> {
    await new Promise((resolve) => this.#deps.connection.once("end", resolve).once("close", resolve));
    const last = await this.#pollState((state) => !state.Running);
    if (!last.Running) this.#end = last;
    return this.#end?.ExitCode ?? null;
  }

  /** Returns the process's host PID, or undefined once it has exited. */
  async #pid(): Promise<number | undefined> {
    if (this.#end !== undefined) return undefined;
    const { Running, Pid } = await this.#pollState((state) => state.Pid > 0 || this.#end !== undefined);
    return Running && Pid > 0 ? Pid : undefined;
  }

  /** Polls until the state satisfies `isReached`. On timeout, returns the last state seen. */
  async #pollState(isReached: (state: Inspected) => boolean): Promise<Inspected> {
    const { api, path, clock } = this.#deps;
    let state: Inspected = { Running: false, Pid: 0, ExitCode: null };
    await waitUntil(clock, { timeoutMs: stateTimeoutMs, intervalMs: 50 }, async () => {
      state = await api.get(`${path}/json`, Inspected);
      return isReached(state);
    });
    return state;
  }
}

/**
 * Returns why an exec never started, if it didn't. Engines print that reason as the process's own output. Docker has no
 * PID for such an exec. Podman forgets every PID, but has exit codes of its own (podman-exec(1)).
 */
export function launchErrorOf(
  engine: EngineApi["name"],
  { Pid, ExitCode }: Inspected,
  line: string,
  program: string | undefined,
): WeftError | undefined {
  const isPodmanError = [125, 126, 127].includes(ExitCode ?? 0) || line.endsWith("OCI runtime error");
  const hasFailed = engine === "Docker" ? Pid === 0 : isPodmanError && line.startsWith("Error: ");
  if (!hasFailed || ExitCode === 0) return undefined;
  // If runc logs nothing, as on a full disk, Docker repeats the error of any earlier exec in the container.
  const error = startError(line);
  const isStale =
    error.code === "INVALID_COMMAND" || (/exec: "(.*?)"/.exec(line)?.[1] ?? program) !== program;
  return isStale ? new WeftError("LAUNCH", `${engine} could not start the process`) : error;
}

/** Yields all output, tolerating the ECONNRESET that occurs when a process exits with unread input. */
async function* chunksOf(connection: Duplex): AsyncIterable<Buffer> {
  try {
    yield* connection.iterator({ destroyOnReturn: false });
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "ECONNRESET")) throw error;
    for (let rest = connection.read(); rest !== null; rest = connection.read()) yield rest;
  }
}
