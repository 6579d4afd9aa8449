import { PassThrough } from "node:stream";
import { z } from "zod";
import type { ExecCreate } from "../../api/index.ts";
import {
  type AttachedProcess,
  type Clock,
  systemClock,
  type TerminalSize,
  waitUntil,
} from "../../core/index.ts";
import type { EngineApi } from "../../engines/index.ts";
import { hangUp } from "../../runtime/index.ts";
import { outputPieces } from "./engine-messages.ts";

const Created = z.object({ Id: z.string() });
const Inspected = z.object({ Running: z.boolean(), Pid: z.number(), ExitCode: z.number().nullable() });
type Inspected = z.infer<typeof Inspected>;

/** How long an engine may take to note that a program has started or ended, in ms. */
const noticeMs = 5000;

/**
 * Has Docker or Podman start a program in a container, for a client. It gets a terminal if `terminal` is given. Their API cannot send
 * such a program a signal, so weft does that by its pid. Throws ENGINE.
 */
export async function execByEngine(
  api: EngineApi,
  container: string,
  { Args: Cmd, Env, User, WorkingDir, Privileged }: ExecCreate,
  terminal: TerminalSize | undefined,
  clock: Clock = systemClock,
): Promise<AttachedProcess> {
  const console = { Tty: terminal !== undefined, ConsoleSize: terminal && [terminal.rows, terminal.columns] };
  const streams = { AttachStdin: true, AttachStdout: true, AttachStderr: true };
  const config = { Cmd, Env, User, WorkingDir, Privileged, ...console, ...streams };
  const { Id } = Created.parse(JSON.parse(await api.post(`/containers/${container}/exec`, config)));
  // Podman names the size in another way.
  const connection = await api.hijack(`/exec/${Id}/start`, {
    ...console,
    h: terminal?.rows,
    w: terminal?.columns,
  });

  const stateWhen = async (isReached: (state: Inspected) => boolean) => {
    let state: Inspected = { Running: false, Pid: 0, ExitCode: null };
    await waitUntil(clock, { withinMs: noticeMs, everyMs: 50 }, async () => {
      state = await api.get(`/exec/${Id}/json`, Inspected);
      return isReached(state);
    });
    return state;
  };
  let hasEnded = false;
  /** Returns the program's pid in a list, which is empty once it has ended. */
  const running = async () => {
    const { Running, Pid } = hasEnded
      ? { Running: false, Pid: 0 }
      : await stateWhen(({ Pid }) => Pid > 0 || hasEnded);
    return Running && Pid > 0 ? [Pid] : [];
  };
  const status = new Promise((resolve) => connection.once("end", resolve).once("close", resolve)).then(
    async () => {
      const { Running, ExitCode } = await stateWhen((state) => !state.Running);
      hasEnded = !Running;
      return Running ? null : ExitCode;
    },
  );
  status.catch(() => {}); // a client that has left does not ask for it
  const input = new PassThrough();
  input.pipe(connection, { end: terminal === undefined }); // the end of a terminal's input would end its output too
  const output = () => outputPieces(connection.iterator({ destroyOnReturn: false }), terminal !== undefined);
  return {
    input,
    output,
    exitStatus: () => status,
    async resize({ rows, columns }) {
      if ((await running()).length > 0) await api.post(`/exec/${Id}/resize?h=${rows}&w=${columns}`);
    },
    async kill(signal) {
      for (const pid of await running()) process.kill(pid, signal);
    },
    async leave() {
      try {
        await hangUp(await running(), clock); // first, because the program would take the connection's end for that of its input
      } finally {
        connection.destroy();
      }
    },
  };
}
