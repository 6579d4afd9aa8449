import type { ContainerManager, ContainerRecord, ContainerRegistry } from "../../containers/index.ts";
import { checkOwner, execCall } from "../../containers/index.ts";
import { execAttached, type Launcher } from "../../containers/runtime/index.ts";
import { type Id, WeftError } from "../../core/index.ts";
import { type AttachDeps, attachProcess } from "../index.ts";
import { connectPort } from "./connect-port.ts";
import type { ChannelTarget } from "./serve-channel.ts";

export interface ContainerTargetDeps extends AttachDeps {
  readonly registry: Pick<ContainerRegistry, "find" | "require">;
  readonly manager: Pick<ContainerManager, "openSandboxes" | "killContainer">;
  readonly launcher: Pick<Launcher, "exec">;
}

/** Returns a container's exec, attach and port-forward handlers. Throws CONTAINER_NOT_RUNNING. */
export function containerTarget(deps: ContainerTargetDeps, { id, name }: ContainerRecord): ChannelTarget {
  netnsOf(deps, id);
  return {
    async exec(request, terminal) {
      checkOwner(deps, id, "exec");
      return execAttached(execCall(deps.launcher, deps.registry.require(id), request), terminal, deps.clock);
    },
    async attach(request) {
      checkOwner(deps, id, "attach");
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
