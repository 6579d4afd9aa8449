// Task messages between nodes and managers. The rules in src/cluster/protocol.ts also apply here.

import { z } from "zod";
import { AuthConfig, TaskContainer, TaskOutput, TaskState } from "../../api/index.ts";
import { listOf, nodeMethod, StatusMessage } from "../../cluster/index.ts";
import { IdText } from "../../core/store/index.ts";
import { ComposeProject } from "./clashes.ts";
import { endOfBacklog } from "./merge-logs.ts";

/** Maximum length of each list of ports in a task report. */
export const maxListedPorts = 32;
/** The start of Linux's default `ip_local_port_range`. Listeners above it are often random and short-lived. */
export const firstEphemeralPort = 32_768;

const ListedPorts = listOf(z.int().min(1).max(65_535), maxListedPorts);

/** What backs a mount: a local volume, a network file system, a directory on the host's disk, or disposable data. */
export const StorageKind = z.enum(["local", "network", "directory", "disposable"]);
export type StorageKind = z.infer<typeof StorageKind>;

/** Why a task's IPv6 clients go through the proxy: it doesn't listen on IPv6, or can't get an IPv6 address. */
export const ProxyReason = z.enum(["no-listener", "no-address"]);

/** Maximum mounts per service. */
export const maxMounts = 256;

/** How often a node has restarted a task's container without a manager, and why it last did. */
export const LocalRestarts = z.object({ count: z.number().int().min(1), reason: StatusMessage });

/** The anonymous volumes that belong to a task's slot, by the path at which each is mounted. */
const AnonymousVolumes = listOf(z.object({ Target: z.string().max(4096), HasFiles: z.boolean() }), maxMounts);

export const TaskReport = z.object({
  Task: IdText,
  State: TaskState,
  Message: StatusMessage.default(""),
  Listeners: z
    .object({
      /** A hash of the published ports that were checked. */
      checked: z.string().max(16),
      /** The published ports with no listener, like `80/tcp`. */
      closed: listOf(z.string().max(16), maxListedPorts),
      /** Set if the task has published ports but no listeners at all. */
      isSilent: z.literal(true).optional(),
      /** Set if its closed ports are merely unused: others are open, and it isn't known to have served these. */
      hasUnused: z.literal(true).optional(),
      /** The published TCP ports that the task has served, even if they have since closed. */
      targets: ListedPorts.optional(),
      /** All open TCP ports below {@link firstEphemeralPort}. */
      open: ListedPorts.optional(),
      /** The open TCP ports that the task exposes or has clients on. See agent/task-listeners.ts. */
      served: ListedPorts.optional(),
      /** The TCP ports that the task's image exposes. A range counts as its first port. */
      image: ListedPorts.optional(),
      proxiedIpv6: ProxyReason.optional(),
    })
    .optional(),
  /** Set if the task passed its health check at the end of its probation. */
  PassedProbation: z.literal(true).optional(),
  /** Set if the task did not start listening in time. */
  IsUnreachable: z.literal(true).optional(),
  Restarts: LocalRestarts.optional(),
  /** In state `ready`: the storage kind of each mount, in order. */
  Storage: listOf(StorageKind, maxMounts).optional(),
  /** In state `running`: warnings to show with the service, such as ignored resource limits. */
  Warnings: listOf(StatusMessage, 16).optional(),
  Anonymous: AnonymousVolumes.optional(),
  /** Set if the container ended while the daemon was down, as it does in a reboot. */
  IsInterrupted: z.literal(true).optional(),
  /** Set if the node killed a writer that was still shutting down. */
  IsKilled: z.literal(true).optional(),
  /** Set if the node has given up on the task, but cannot tell whether its container has stopped. */
  IsUnconfirmed: z.literal(true).optional(),
});
export type TaskReport = z.infer<typeof TaskReport>;

/** A routing mesh port that a node failed to open. `Service` is a VirtualService ID. */
export const ClosedPort = z.object({
  Service: IdText,
  Message: StatusMessage,
  /**
   * Set to the port's `HostAddress` if this node lacks that address. This is an error only if every node
   * lacks it.
   */
  Lacks: z.string().max(64).optional(),
});
export type ClosedPort = z.infer<typeof ClosedPort>;

/** Maximum tasks or ports per {@link TaskReports} message. */
export const maxReports = 40;

/** A batch of task status changes. `ClosedPorts`, if set, replaces the node's previous list. */
export const TaskReports = z.object({
  Tasks: listOf(TaskReport, maxReports),
  ClosedPorts: listOf(ClosedPort, maxReports).optional(),
});
export type TaskReports = z.infer<typeof TaskReports>;

/** A node's request for a task's secret or config. The response data is base64. */
export const SecretRequest = z.object({ Task: IdText, Secret: IdText });
export const SecretResponse = z.object({ Data: z.string() });

/** A node's request for the registry credentials to pull a task's image. */
export const LoginRequest = z.object({ Task: IdText });
export const LoginResponse = z.object({ AuthConfig: AuthConfig.optional() });

/** The request that `weft service logs` sends to nodes. */
const LogRequest = z.object({
  services: z.array(IdText),
  omittedTasks: z.array(IdText).optional(),
  /** Number of lines to return from the end of each task's log. */
  tail: z.number().optional(),
  /** In Unix ms. */
  since: z.number().optional(),
  follow: z.boolean(),
  /** Where to resume each task's log: after the first `skip` lines that were written at `since` (Unix ms). */
  cursors: z.record(z.string(), z.object({ since: z.number(), skip: z.number() })).optional(),
});
export type LogRequest = z.infer<typeof LogRequest>;

/** Maximum characters in one {@link LogLine}. */
export const maxLineLength = 1024 * 1024;

/** One line of a task's log. `Task` is the task ID. */
const LogLine = z.object({
  Task: IdText,
  Time: z.string().regex(/^[\dTZ:.+-]{0,40}$/, "expected a timestamp"),
  Stream: TaskOutput.shape.Stream,
  Text: z.string().max(maxLineLength),
});
export type LogLine = z.infer<typeof LogLine>;

/** In follow mode, a node first sends its current time in Unix ms, so that `tail` isn't reapplied on resume. */
const LogItem = z.union([LogLine, z.object({ Started: z.number() }), z.literal(endOfBacklog)]);
export type LogItem = z.infer<typeof LogItem>;

/** RPC that streams the logs of services from a node, in time order. */
export const logsRpc = nodeMethod({
  name: "logs",
  body: LogRequest,
  item: LogItem,
  maxItemBytes: 6 * maxLineLength + 1024, // JSON escapes a control character as six
  resume(request, item) {
    if (!request.follow || item === endOfBacklog) return request;
    if ("Started" in item)
      return { ...request, tail: undefined, since: Math.max(item.Started, request.since ?? 0) };
    const { Task, Time } = item;
    const since = Date.parse(Time);
    const cursor = request.cursors?.[Task];
    if (Number.isNaN(since)) return request;
    const skip = since === cursor?.since ? cursor.skip + 1 : 1;
    return { ...request, cursors: { ...request.cursors, [Task]: { since, skip } } };
  },
});

const EngineName = z.enum(["weft", "docker", "podman"]);

/** A volume as reported by its node. Options are omitted because they may contain a password. */
const NodeVolume = z.object({
  Name: StatusMessage,
  Labels: z.record(z.string(), z.string()),
  Engine: EngineName,
  /** When the volume's directory was created, in Unix ms, if known. */
  Created: z.number().optional(),
  UsedBy: z.array(StatusMessage),
});
export type NodeVolume = z.infer<typeof NodeVolume>;

/** RPC that lists a node's volumes. The total response size is limited. */
export const volumesRpc = nodeMethod({ name: "volumes", body: z.object({}), item: NodeVolume });

/** RPC that pulls the image and checks the mounts of another node's task. Responds with the problem, if any. */
export const prepareRpc = nodeMethod({
  name: "prepare-task",
  body: z.object({ id: IdText, container: TaskContainer, login: AuthConfig.optional() }),
  item: StatusMessage,
});

/** Maximum containers reported for one volume or directory. */
export const maxWriters = 32;

const ImageStrings = z.array(z.string());
export const ImageConfig = z.object({ Entrypoint: ImageStrings, Cmd: ImageStrings, Volumes: ImageStrings });
export type ImageConfig = z.infer<typeof ImageConfig>;

/** Selects bind mounts by their `targets`, all mounts of a Compose `project`, and host `paths`. */
const MountedDataRequest = z.object({
  project: z.string(),
  targets: z.array(z.string()),
  paths: z.array(z.string()),
});
export type MountedDataRequest = z.infer<typeof MountedDataRequest>;

/** A file or directory on a node. */
const MountedData = z.object({
  path: StatusMessage,
  isFile: z.boolean(),
  /** The result of treeDigest(), so unset if there are no files. Empty if there are too many to compare. */
  digest: z.string().max(64).optional(),
  /** The paths of the first files behind `digest`. */
  files: z.array(StatusMessage),
  /** When a file or directory last changed, in milliseconds since the epoch. */
  changed: z.number(),
  /** Unset for one of the request's `paths`. */
  container: z
    .object({
      name: StatusMessage,
      engine: EngineName,
      isRunning: z.boolean(),
      target: StatusMessage,
      isReadOnly: z.boolean(),
      /** Its service, if it belongs to the requested project. */
      service: StatusMessage.optional(),
      /** Unset for a bind mount. */
      volume: StatusMessage.optional(),
    })
    .optional(),
});
export type MountedData = z.infer<typeof MountedData>;

/** A node's copy of a volume, or what it has at a host path. */
const SurveyedCopy = z.object({
  Source: z.string(),
  /** Files, sockets and devices are `disposable`. */
  Backing: StorageKind,
  IsEmpty: z.boolean(),
  /** When a volume was created, in Unix ms. Unset or 0 if that is unknown. */
  Created: z.number().optional(),
  /** Unset for a host path. */
  Engine: EngineName.optional(),
  /** Whether a volume belongs to the engine that runs the node's image-based tasks. */
  RunsImages: z.boolean().optional(),
  /** The running containers that write to it, other than tasks. */
  Writers: listOf(
    z.object({ name: StatusMessage, program: z.string().max(64), project: ComposeProject.optional() }),
    maxWriters,
  ),
});
export type SurveyedCopy = z.infer<typeof SurveyedCopy>;

/** `sources` are volume names and absolute paths. */
const SurveyRequest = z.object({
  sources: z.array(z.string()),
  images: z.array(z.string()),
  mounted: MountedDataRequest.optional(),
});
export type SurveyRequest = z.infer<typeof SurveyRequest>;

const SurveyItem = z.discriminatedUnion("Kind", [
  ImageConfig.extend({ Kind: z.literal("image"), Name: z.string() }),
  SurveyedCopy.extend({ Kind: z.literal("storage") }),
  MountedData.extend({ Kind: z.literal("mounted") }),
]);
export type SurveyItem = z.infer<typeof SurveyItem>;

/**
 * RPC that describes the requested images and storage that a node has, and what containers other than tasks have
 * mounted. The total response size is limited.
 */
export const surveyRpc = nodeMethod({ name: "survey-storage", body: SurveyRequest, item: SurveyItem });
