import type { ChannelAttach, HostOperations } from "../../api/index.ts";
import type { ContainerManager } from "../../containers/index.ts";
import { ContainerStreams, resizeTerminal } from "../../containers/runtime/index.ts";
import type { AttachedProcess, Clock, TerminalSize } from "../../core/index.ts";

export interface AttachDeps {
  readonly manager: Pick<ContainerManager, "killContainer">;
  readonly host: Pick<HostOperations, "attachContainer" | "waitContainer">;
  readonly clock: Clock;
}

/** Attaches on behalf of a remote client, the way `weft attach` and `weft run` do locally. */
export async function attachProcess(
  { host, manager, clock }: AttachDeps,
  id: string,
  { Start, Size }: ChannelAttach,
): Promise<AttachedProcess> {
  const { Socket, Control, Tty, PipedPid } = await host.attachContainer(id);
  const resize = ({ columns, rows }: TerminalSize) => resizeTerminal(Control, columns, rows);
  if (Tty) resize(Size);
  const streams = new ContainerStreams(Socket, clock);
  const detached = new AbortController();
  const exited = host.waitContainer(id, { start: Start, signal: detached.signal });
  return {
    input: streams.input,
    pipedInput: streams.pipedInput(PipedPid),
    output: () => streams.output(),
    exitStatus: async () => (await exited).StatusCode,
    resize,
    kill: (signal) => manager.killContainer(id, { signal }),
    detach() {
      detached.abort();
      streams.leave();
    },
  };
}
