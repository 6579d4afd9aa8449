// What nodes tell the managers about their tasks. The rules of src/cluster/protocol.ts hold here too.

import { z } from "zod";
import { Login, TaskOutput, TaskState } from "../api/index.ts";
import { listOf, Message, question } from "../cluster/index.ts";
import { IdText } from "../store/index.ts";

/** A report names no more closed ports of a task. */
export const mostClosed = 32;

/** What a node says about one of its tasks. */
export const TaskReport = z.object({
  /** The task's id. */
  Task: IdText,
  State: TaskState,
  Message: Message.default(""),
  /** The digest of the published ports that the node has checked, and those on which the task does not listen, such as `80/tcp`. */
  Listeners: z
    .object({ checked: z.string().max(16), closed: listOf(z.string().max(16), mostClosed) })
    .optional(),
  /** Set if the task has not opened its published ports in time. */
  IsUnreachable: z.literal(true).optional(),
});
export type TaskReport = z.infer<typeof TaskReport>;

/** Why a node could not open a port of the routing mesh. `Service` is the id of a VirtualService. */
export const ClosedPort = z.object({
  Service: IdText,
  Message,
  /** Set if the node has no address that this `HostAddress` chooses. That is a problem only if no node has one. */
  Lacks: z.string().max(64).optional(),
});
export type ClosedPort = z.infer<typeof ClosedPort>;

/** The most tasks or ports in one {@link TaskReports}. */
export const mostReports = 40;

/** What a node says about its tasks, after a change. `ClosedPorts` replaces the node's former list. */
export const TaskReports = z.object({
  Tasks: listOf(TaskReport, mostReports),
  ClosedPorts: listOf(ClosedPort, mostReports).optional(),
});
export type TaskReports = z.infer<typeof TaskReports>;

/** A node's request for a secret or a config of one of its tasks. The answer is in base64. */
export const SecretRequest = z.object({ Task: IdText, Secret: IdText });
export const SecretAnswer = z.object({ Data: z.string() });

/** A node's request for the login with which it pulls the image of one of its tasks. */
export const LoginRequest = z.object({ Task: IdText });
export const LoginAnswer = z.object({ Login: Login.optional() });

/** What `weft service logs` asks the nodes for. */
const LogRequest = z.object({
  service: IdText,
  /** The number of lines from the end of each task's output. */
  tail: z.number().optional(),
  /** In ms since 1970. */
  since: z.number().optional(),
  follow: z.boolean(),
});
export type LogRequest = z.infer<typeof LogRequest>;

/** The longest line of a task's output in one {@link LogLine}, in characters. */
export const longestLine = 8192;

/** A line of a task's output. `Task` is the task's id. */
const LogLine = z.object({
  Task: IdText,
  Time: z.string().regex(/^[\dTZ:.+-]{0,40}$/, "expected a time"),
  Stream: TaskOutput.shape.Stream,
  Text: z.string().max(longestLine),
});
export type LogLine = z.infer<typeof LogLine>;

/** Asks a node for the output of its tasks of a service. */
export const logsQuestion = question({ name: "logs", body: LogRequest, item: LogLine });
