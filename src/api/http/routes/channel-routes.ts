import { type AnyRoute, route } from "../route.ts";

/** Routes that open a channel to a container. */
export const channelRoutes: readonly AnyRoute[] = [
  route({
    method: "POST",
    path: "/v1/sandboxes/{sandbox}/channel",
    operation: "sandboxChannel",
    summary: "Opens a channel to a sandbox, for its command, further programs and its ports.",
    answer: { kind: "upgrade" },
    run: ({ channels }, { reference }) => channels.sandboxChannel(reference),
  }),
  route({
    method: "POST",
    path: "/v1/tasks/{task}/channel",
    operation: "taskChannel",
    summary:
      "Opens a channel to a task on any node, for further programs and its ports. A service's name means one of its running tasks.",
    answer: { kind: "upgrade" },
    run: ({ channels }, { reference, signal }) => channels.taskChannel(reference, signal),
  }),
];
