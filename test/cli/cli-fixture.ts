import { Readable, Writable } from "node:stream";
import type { CliEnvironment, Terminals } from "../../src/cli/context.ts";
import { runCli } from "../../src/cli/program.ts";
import { type AllOperations, type Call, fakeService } from "../api/fake-service.ts";
import { withServer } from "../api/http-fixture.ts";

/** The result of a command line. */
export interface Outcome {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
  /** The requests that the daemon received. */
  readonly calls: readonly Call[];
}

/** The environment of a command line in a test. */
export interface Use {
  /** What runs the command line. Default: the command, without the plugins of container engines. */
  readonly run?: typeof runCli;
  /** Methods that replace the fake daemon's. */
  readonly service?: Partial<AllOperations>;
  /** The text on standard input. */
  readonly input?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Which streams are a terminal. Default: none. */
  readonly terminal?: { readonly stdin: boolean; readonly stdout: boolean; readonly stderr?: boolean };
  /** False for a user who may use the daemon's socket but is not root. Default: true. */
  readonly isRoot?: boolean;
  /** Aborts when the time limit of a completion has passed. Default: never. */
  readonly timeout?: AbortSignal;
  /** The size of the terminal. Default: 100 by 30. */
  readonly size?: () => Terminals["size"];
  /** Called with the standard output. Tests emit its event `resize`. */
  readonly onStdout?: (stdout: Writable) => void;
}

/** The current time in tests: some hours after the times in the samples. */
const now = Date.parse("2026-11-21T19:07:06.123Z");

/** Runs a command line with a fake daemon behind a real socket. */
export async function weft(argv: readonly string[], use: Use = {}): Promise<Outcome> {
  const { service, calls } = fakeService(use.service);
  let outcome: Outcome | undefined;
  await withServer(service, async ({ socketPath }) => {
    outcome = { ...(await weftAt(socketPath, argv, use)), calls };
  });
  if (outcome === undefined) throw new Error("the server was not used");
  return outcome;
}

/** Runs a command line with the daemon at `socketPath`. */
export async function weftAt(
  socketPath: string,
  argv: readonly string[],
  use: Use = {},
): Promise<Omit<Outcome, "calls">> {
  const stdout = new Collector();
  const stderr = new Collector();
  use.onStdout?.(stdout);
  const environment: CliEnvironment = {
    env: { WEFT_HOST: socketPath, ...use.env },
    stdin: Readable.from(use.input === undefined ? [] : [Buffer.from(use.input)]),
    stdout,
    stderr,
    terminals: () => ({
      stderr: false,
      ...(use.terminal ?? { stdin: false, stdout: false }),
      size: use.size?.() ?? { columns: 100, rows: 30 },
    }),
    cwd: () => "/home/me/here",
    isRoot: () => use.isRoot ?? true,
    now: () => now,
    timeout: () => use.timeout ?? new AbortController().signal,
  };
  const status = await (use.run ?? runCli)(argv, environment);
  return { status, stdout: stdout.text, stderr: stderr.text };
}

class Collector extends Writable {
  text = "";

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.text += chunk.toString("utf8");
    done();
  }
}
