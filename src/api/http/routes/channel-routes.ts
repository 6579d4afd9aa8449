import { type AnyRoute, route } from "../route.ts";

/** Routes that open a channel for exec, attach and port forwarding. */
export const channelRoutes: readonly AnyRoute[] = [
  route({
    method: "POST",
    path: "/v1/containers/{container}/stream",
    operation: "containerStream",
    summary: "Opens a channel to a sandbox, for its command, further programs and its ports.",
    response: { kind: "upgrade" },
    run: ({ channels }, { reference }) => channels.containerStream(reference),
  }),
  route({
    method: "POST",
    path: "/v1/tasks/{task}/stream",
    operation: "taskStream",
    summary:
      "Opens a channel to a task on any node, for further programs and its ports. A service's name means one of its running tasks.",
    response: { kind: "upgrade" },
    run: ({ channels }, { reference, signal }) => channels.taskStream(reference, signal),
  }),
];
