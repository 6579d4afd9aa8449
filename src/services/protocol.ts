// What nodes tell the managers about their tasks. The rules of src/cluster/protocol.ts hold here too.

import { z } from "zod";
import { Login, TaskOutput, TaskState } from "../api/index.ts";
import { listOf, Message } from "../cluster/index.ts";
import { IdText } from "../store/index.ts";

/** What a node says about one of its tasks. */
export const TaskReport = z.object({
  /** The task's id. */
  Task: IdText,
  State: TaskState,
  Message: Message.default(""),
});
export type TaskReport = z.infer<typeof TaskReport>;

/** Why a node could not open a port of the routing mesh. `Service` is the id of a VirtualService. */
export const ClosedPort = z.object({ Service: IdText, Message });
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

/** The most lines in one {@link LogBatch}, and the longest line in characters. */
const mostLines = 1000;
export const longestLine = 8192;

const OutputLine = z.object({
  Time: z.string().regex(/^[\dTZ:.+-]{0,40}$/, "expected a time"),
  Stream: TaskOutput.shape.Stream,
  Text: z.string().max(longestLine),
});

/** Lines of a task's output, for a LogRequest. `Last` says that no more lines of this task follow. */
export const LogBatch = z.object({
  Request: IdText,
  Task: IdText,
  Lines: listOf(OutputLine, mostLines),
  Last: z.boolean(),
});
export type LogBatch = z.infer<typeof LogBatch>;

/** If the lines were not taken, the reader is behind, and the node sends them again later. */
export const LogReceipt = z.object({ Taken: z.boolean() });
export type LogReceipt = z.infer<typeof LogReceipt>;
