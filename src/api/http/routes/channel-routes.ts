import { type AnyRoute, route } from "../route.ts";

/** Routes that open a channel for exec, attach and port forwarding. */
export const channelRoutes: readonly AnyRoute[] = [
  route({
    method: "POST",
    path: "/v1/containers/{container}/stream",
    operation: "containerStream",
    summary: "Opens a stream to a container for attach, exec, and port forwarding.",
    response: { kind: "upgrade" },
    sensitive: (_input, result) => ({ peer: result?.peer }),
    run: ({ channels }, { reference }) => channels.containerStream(reference),
  }),
  route({
    method: "POST",
    path: "/v1/tasks/{task}/stream",
    operation: "taskStream",
    summary:
      "Opens a stream to a task on any node for exec and port forwarding. Pass a service name to use one of its running tasks.",
    response: { kind: "upgrade" },
    sensitive: (_input, result) => ({ peer: result?.peer }),
    run: ({ channels }, { reference, signal }) => channels.taskStream(reference, signal),
  }),
];
