// What nodes tell the managers about their tasks. The rules of src/cluster/protocol.ts hold here too.

import { z } from "zod";
import { AuthConfig, TaskOutput, TaskState } from "../api/index.ts";
import { listOf, Message, question } from "../cluster/index.ts";
import { IdText } from "../store/index.ts";

/** A report names no more closed ports of a task. */
export const mostClosed = 32;

/** Where a mount's writes go: to a local volume, a network volume, a bind-mounted directory, or nowhere that needs protection. */
export const StorageKind = z.enum(["local", "network", "directory", "disposable"]);
export type StorageKind = z.infer<typeof StorageKind>;

/** The maximum number of mounts of a service. */
export const maxMounts = 256;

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
  /** With the state `ready`: the kind of each of the task's mounts, in order. */
  Storage: listOf(StorageKind, maxMounts).optional(),
  /** With the state `running`: the image's `VOLUME` paths that have no persistent mount, separated by commas. */
  UnmountedVolumes: Message.optional(),
  /** Set if the node has given up on the task, but cannot tell whether its container has stopped. */
  IsUnconfirmed: z.literal(true).optional(),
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
export const LoginAnswer = z.object({ AuthConfig: AuthConfig.optional() });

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

/** A volume as its node reports it. Its options are left out, because they may contain a password. */
const NodeVolume = z.object({
  Name: Message,
  Labels: z.record(z.string(), z.string()),
  Engine: z.enum(["weft", "docker", "podman"]),
  /** Whether this engine runs the node's tasks that have an image. */
  RunsImages: z.boolean(),
  Kind: StorageKind,
  IsEmpty: z.boolean(),
  /** When its directory was created, in ms since 1970, if known. */
  Created: z.number().optional(),
  UsedBy: z.array(Message),
});
export type NodeVolume = z.infer<typeof NodeVolume>;

/** Asks a node for its volumes with the given names, or for all. The response as a whole has a size limit. */
export const volumesQuestion = question({
  name: "volumes",
  body: z.object({ names: z.array(z.string()).optional() }),
  item: NodeVolume,
});
