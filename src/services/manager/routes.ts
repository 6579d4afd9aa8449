import { z } from "zod";
import { nodeRoute } from "../../cluster/index.ts";
import { canonicalName } from "../../containers/images/index.ts";
import {
  LoginRequest,
  LoginResponse,
  SecretRequest,
  SecretResponse,
  TaskReports,
} from "../model/protocol.ts";
import { serviceTable } from "../model/records.ts";
import { loginOfTask, secretOfTask } from "./service-secrets.ts";
import { Services } from "./services.ts";

/** Records a node's task status reports. */
export const reportTasks = nodeRoute({
  method: "POST",
  path: "/v1/tasks",
  isFrequent: true,
  body: TaskReports,
  run: (request, reports) => {
    // Rate limited because the list can be long and etcd keeps every version for minutes.
    if (reports.ClosedPorts !== undefined) request.limitBroadcasts("reports closed ports");
    return Services.of(request.manager).report(request.node, reports);
  },
});

/** Serves a task's secret or config. Reads in a transaction so that a just-drained node is denied. */
export const fetchSecret = nodeRoute({
  method: "POST",
  path: "/v1/task-secrets",
  body: SecretRequest,
  response: SecretResponse,
  run: ({ manager, node }, { Task, Secret }) =>
    manager.store.transact((transaction) => ({ Data: secretOfTask(transaction, node, Task, Secret) })),
});

/** Serves the registry credentials for one of the calling node's tasks. */
export const fetchLogin = nodeRoute({
  method: "POST",
  path: "/v1/task-logins",
  body: LoginRequest,
  response: LoginResponse,
  run: ({ manager, node }, { Task }) =>
    manager.store.transact((transaction) => ({ AuthConfig: loginOfTask(transaction, node, Task) })),
});

/** Reports whether any service's current or previous spec uses an image, given its canonical name. */
export const isImageRetained = nodeRoute({
  method: "POST",
  path: "/v1/task-images",
  body: z.object({ Name: z.string().max(512) }),
  response: z.object({ Retained: z.boolean() }),
  run: ({ manager }, { Name }) =>
    manager.store.transact((transaction) => {
      const specs = serviceTable.list(transaction).flatMap(({ spec, previous }) => [spec, previous?.spec]);
      const images = specs.flatMap((spec) => spec?.Container.Command.Image ?? []);
      return { Retained: images.map(canonicalName).includes(Name) };
    }),
});
