import { z } from "zod";
import { nodeRoute } from "../cluster/index.ts";
import { canonicalName } from "../images/index.ts";
import { loginOfTask, secretOfTask } from "./manager/service-secrets.ts";
import { Services } from "./manager/services.ts";
import { LoginAnswer, LoginRequest, SecretAnswer, SecretRequest, TaskReports } from "./protocol.ts";
import { serviceTable } from "./records.ts";

/** Records how a node's tasks are. */
export const reportTasks = nodeRoute({
  method: "POST",
  path: "/v1/tasks",
  isFrequent: true,
  body: TaskReports,
  run: (request, reports) => {
    // The list can be long, and etcd keeps each version for minutes.
    if (reports.ClosedPorts !== undefined) request.limitBroadcasts("reports closed ports");
    return Services.of(request.manager).report(request.node, reports);
  },
});

/** Gives a node a secret or a config of one of its tasks. A transaction also sees a drain that another manager has just recorded. */
export const fetchSecret = nodeRoute({
  method: "POST",
  path: "/v1/task-secrets",
  body: SecretRequest,
  answer: SecretAnswer,
  run: ({ manager, node }, { Task, Secret }) =>
    manager.store.transact((transaction) => ({ Data: secretOfTask(transaction, node, Task, Secret) })),
});

/** Gives a node the login for the image of one of its tasks. */
export const fetchLogin = nodeRoute({
  method: "POST",
  path: "/v1/task-logins",
  body: LoginRequest,
  answer: LoginAnswer,
  run: ({ manager, node }, { Task }) =>
    manager.store.transact((transaction) => ({ AuthConfig: loginOfTask(transaction, node, Task) })),
});

/** Tells a node whether any service's current or previous spec uses an image, given its canonical name. It reveals nothing else. */
export const isImageRetained = nodeRoute({
  method: "POST",
  path: "/v1/task-images",
  body: z.object({ Name: z.string().max(512) }),
  answer: z.object({ Retained: z.boolean() }),
  run: ({ manager }, { Name }) =>
    manager.store.transact((transaction) => {
      const specs = serviceTable.list(transaction).flatMap(({ spec, previous }) => [spec, previous?.spec]);
      const images = specs.flatMap((spec) => spec?.Container.Command.Image ?? []);
      return { Retained: images.map(canonicalName).includes(Name) };
    }),
});
