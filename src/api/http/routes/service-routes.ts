import { z } from "zod";
import {
  Service,
  ServiceChange,
  ServiceProgress,
  ServiceProgressRequest,
  ServiceRequest,
  Task,
  TaskOutput,
} from "../../schema/index.ts";
import { type AnyRoute, FiltersParam, flag, LogTime, route, Tail } from "../route.ts";

export const serviceRoutes: readonly AnyRoute[] = [
  route({
    method: "POST",
    path: "/v1/services",
    operation: "createService",
    summary: "Creates a service. Its tasks start soon after.",
    body: ServiceRequest,
    response: { kind: "json", status: 201, schema: ServiceChange },
    run: ({ services }, { body }) => services.createService(body),
  }),
  route({
    method: "GET",
    path: "/v1/services",
    operation: "services",
    summary: "Lists the services.",
    query: z.strictObject({ filters: FiltersParam }),
    response: { kind: "list", item: Service },
    run: ({ services }, { query }) => services.services(query.filters),
  }),
  route({
    method: "GET",
    path: "/v1/services/{service}",
    operation: "service",
    summary: "Describes a service.",
    response: { kind: "json", status: 200, schema: Service },
    run: ({ services }, { reference }) => services.service(reference),
  }),
  route({
    method: "GET",
    path: "/v1/services/{service}/tasks",
    operation: "tasks",
    summary:
      "Lists a service's tasks by slot, and in each slot the newest first. Ended tasks are there for a while.",
    response: { kind: "list", item: Task },
    run: ({ services }, { reference }) => services.tasks(reference),
  }),
  route({
    method: "GET",
    path: "/v1/tasks",
    operation: "clusterTasks",
    summary: "Lists the tasks of all services, by service and slot.",
    query: z.strictObject({ filters: FiltersParam }),
    response: { kind: "list", item: Task },
    run: ({ services }, { query }) => services.clusterTasks(query.filters),
  }),
  route({
    method: "POST",
    path: "/v1/service-progress",
    operation: "serviceProgress",
    summary:
      "Returns some services and their tasks, and then each change. Ends when one of the services is removed.",
    body: ServiceProgressRequest,
    response: { kind: "lines", item: ServiceProgress },
    run: ({ services }, { body, signal }) => services.serviceProgress(body.Services, signal),
  }),
  route({
    method: "GET",
    path: "/v1/services/{service}/logs",
    operation: "serviceLogs",
    summary: "Returns the output of a service's tasks on all nodes, or of one task.",
    query: z.strictObject({
      tail: Tail,
      since: LogTime,
      follow: flag("Continue with new output, also of new tasks."),
    }),
    response: { kind: "lines", item: TaskOutput },
    run: ({ services }, { reference, query, signal }) =>
      services.serviceLogs(reference, { ...query, signal }),
  }),
  route({
    method: "POST",
    path: "/v1/services/{service}/update",
    operation: "updateService",
    summary: "Replaces a service's configuration, and then its tasks, some at a time.",
    query: z.strictObject({
      version: z.coerce.number().int().meta({ description: "The version that the change is based on." }),
    }),
    body: ServiceRequest,
    response: { kind: "json", status: 200, schema: ServiceChange },
    run: ({ services }, { reference, query, body }) => services.updateService(reference, body, query.version),
  }),
  route({
    method: "POST",
    path: "/v1/services/{service}/rollback",
    operation: "rollbackService",
    summary: "Gives a service the configuration back that it had before the last change.",
    response: { kind: "json", status: 200, schema: ServiceChange },
    run: ({ services }, { reference }) => services.rollbackService(reference),
  }),
  route({
    method: "DELETE",
    path: "/v1/services/{service}",
    operation: "removeService",
    summary: "Removes a service. Its tasks end soon after.",
    response: { kind: "nothing" },
    run: ({ services }, { reference }) => services.removeService(reference),
  }),
];
