import type { ChannelAttach, HostOperations } from "../../api/index.ts";
import type { ContainerManager, ContainerRecord, ContainerRegistry } from "../../containers/index.ts";
import { checkOwner, execCall } from "../../containers/index.ts";
import {
  ContainerStreams,
  execAttached,
  type Launcher,
  resizeTerminal,
} from "../../containers/runtime/index.ts";
import { type AttachedProcess, type Clock, type Id, type TerminalSize, WeftError } from "../../core/index.ts";
import { connectPort } from "./connect-port.ts";
import type { ChannelTarget } from "./serve-channel.ts";

export interface ContainerTargetDeps {
  readonly registry: Pick<ContainerRegistry, "find" | "require">;
  readonly manager: Pick<ContainerManager, "openSandboxes" | "killContainer">;
  readonly host: Pick<HostOperations, "attachContainer" | "waitContainer">;
  readonly launcher: Pick<Launcher, "exec">;
  readonly clock: Clock;
}

/** Returns a container's exec, attach and port-forward handlers. Throws CONTAINER_NOT_RUNNING. */
export function containerTarget(deps: ContainerTargetDeps, { id, name }: ContainerRecord): ChannelTarget {
  netnsOf(deps, id);
  return {
    async exec(request, terminal) {
      checkOwner(deps, id, request.Tty ? ["exec", "-it"] : ["exec"], request.Args);
      return execAttached(execCall(deps.launcher, deps.registry.require(id), request), terminal, deps.clock);
    },
    async attach(request) {
      checkOwner(deps, id, ["attach"]);
      return attachProcess(deps, id, request);
    },
    connect: async (port) => connectPort(netnsOf(deps, id), port, `container ${name}`),
  };
}

function netnsOf({ registry, manager: { openSandboxes } }: ContainerTargetDeps, id: Id): string {
  const record = registry.require(id);
  const sandbox = openSandboxes.get(openSandboxes.ownerOf(record).id);
  if (sandbox === undefined)
    throw new WeftError("CONTAINER_NOT_RUNNING", `container ${record.name} is not running`);
  return sandbox.key;
}

/** Attaches on behalf of a remote client, the way `weft attach` and `weft run` do locally. */
async function attachProcess(
  { host, manager, clock }: ContainerTargetDeps,
  id: Id,
  { Start, Size }: ChannelAttach,
): Promise<AttachedProcess> {
  const { Socket, Control, Tty } = await host.attachContainer(id);
  const resize = ({ columns, rows }: TerminalSize) => resizeTerminal(Control, columns, rows);
  if (Tty) resize(Size);
  const streams = new ContainerStreams(Socket, clock);
  const detached = new AbortController();
  const exited = host.waitContainer(id, { start: Start, signal: detached.signal });
  return {
    input: streams.input,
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
