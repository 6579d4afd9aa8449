import { Readable, Writable } from "node:stream";
import type { CliEnvironment, Terminals } from "../../src/cli/framework/context.ts";
import { runCli } from "../../src/cli/program.ts";
import { type AllOperations, type Call, fakeService } from "../api/fake-service.ts";
import { withServer } from "../api/http-fixture.ts";

export interface CliResult {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
  /** The requests that the daemon received. */
  readonly calls: readonly Call[];
}

export interface CliTestOptions {
  /** The entry point to run. Defaults to `runCli`. */
  readonly run?: typeof runCli;
  /** Overrides for the fake daemon's methods. */
  readonly service?: Partial<AllOperations>;
  /** Contents of stdin. */
  readonly input?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Which streams are TTYs. Default: none. */
  readonly terminal?: { readonly stdin: boolean; readonly stdout: boolean; readonly stderr?: boolean };
  /** Set to false to simulate a non-root user with access to the socket. Default: true. */
  readonly isRoot?: boolean;
  /** Abort this signal to simulate a shell completion timeout. By default it never fires. */
  readonly timeout?: AbortSignal;
  /** Terminal size. Default: 100x30. */
  readonly size?: () => Terminals["size"];
  /** Receives the stdout stream, so that tests can emit `resize` on it. */
  readonly onStdout?: (stdout: Writable) => void;
}

/** The fixed current time, three hours after the timestamps in the sample data. */
const now = Date.parse("2026-11-21T19:07:06.123Z");

/** Runs the CLI against a fake daemon on a real socket. */
export async function weft(argv: readonly string[], options: CliTestOptions = {}): Promise<CliResult> {
  const { service, calls } = fakeService(options.service);
  let result: CliResult | undefined;
  await withServer(service, async ({ socketPath }) => {
    result = { ...(await weftAt(socketPath, argv, options)), calls };
  });
  if (result === undefined) throw new Error("the server was not used");
  return result;
}

/** Runs the CLI against the daemon at `socketPath`. */
export async function weftAt(
  socketPath: string,
  argv: readonly string[],
  options: CliTestOptions = {},
): Promise<Omit<CliResult, "calls">> {
  const stdout = new Collector();
  const stderr = new Collector();
  options.onStdout?.(stdout);
  const environment: CliEnvironment = {
    env: { WEFT_HOST: socketPath, ...options.env },
    stdin: Readable.from(options.input === undefined ? [] : [Buffer.from(options.input)]),
    stdout,
    stderr,
    terminals: () => ({
      stderr: false,
      ...(options.terminal ?? { stdin: false, stdout: false }),
      size: options.size?.() ?? { columns: 100, rows: 30 },
    }),
    cwd: () => "/home/me/here",
    isRoot: () => options.isRoot ?? true,
    now: () => now,
    timeout: () => options.timeout ?? new AbortController().signal,
  };
  const status = await (options.run ?? runCli)(argv, environment);
  return { status, stdout: stdout.text, stderr: stderr.text };
}

class Collector extends Writable {
  text = "";

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.text += chunk.toString("utf8");
    done();
  }
}
