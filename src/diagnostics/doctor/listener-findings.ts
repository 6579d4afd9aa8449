import { defineFindings, type Finding, listenAdvice } from "../../api/index.ts";
import { type ContainerRegistry, checkListeningPorts, listenersIn } from "../../containers/index.ts";
import { taskLabel } from "../../core/index.ts";
import type { Controller, Sandbox } from "../../network/cnm/index.ts";

const finding = defineFindings({
  "container/not-listening": (a: { message: string; noListeners: boolean; isReady: boolean }) => [
    a.noListeners || a.isReady ? "warning" : "problem",
    `the container ${a.message}`,
    listenAdvice,
  ],
});

/** Reports standalone containers that aren't listening on their published ports. */
export function listenerFindings(controller: Controller, registry: ContainerRegistry): readonly Finding[] {
  const isTask = ({ id }: Sandbox) => registry.get(id)?.config.Labels[taskLabel] !== undefined;
  const publishers = controller
    .sandboxes()
    .filter((sandbox) => !isTask(sandbox) && sandbox.ports().length > 0);
  return publishers.flatMap((sandbox) => {
    const { why, noListeners, isReady, hasUnused } = checkListeningPorts(
      sandbox.ports(),
      sandbox.endpoints(),
      listenersIn(sandbox.key),
    );
    // A container with no listening sockets may still be starting.
    return why === "" || hasUnused
      ? []
      : finding("container/not-listening", sandbox.containerId, { message: why, noListeners, isReady });
  });
}
