// The node RPCs that ask about applications rather than packets.

import { z } from "zod";
import { listOf, nodeMethod, StatusMessage } from "../../../cluster/index.ts";
import { AddressText } from "../../../core/store/index.ts";
import type { FailedAttempt } from "../../../policy/index.ts";
import { Count, limits, Port } from "./evidence.ts";

const Destination = z.object({ address: AddressText, port: Port });
export type Destination = z.infer<typeof Destination>;

/** The most distinct errors that are reported from a log, and the most occurrences of each. */
export const logLimits = { errors: 16, occurrences: 32 } as const;

/** A log line that looks like an error. `agesMs` has its occurrences, newest first. */
const LoggedError = z.object({
  text: StatusMessage,
  /**
   * A `status` is from an access log, and shows that a request failed but not why. A `rejection` is about a request that
   * got 401, 403 or 404 from a server that serves others. A `loop` is the last of a run of redirects.
   */
  kind: z.enum(["message", "status", "rejection", "loop"]),
  agesMs: listOf(Count, logLimits.occurrences),
});
export type LoggedError = z.infer<typeof LoggedError>;

/** Attempts are repeated as probes, so a name must be one that a trace accepts. */
const Name = z.string().min(1).max(253).pipe(StatusMessage);
const counts = { count: Count, sinceFirstMs: Count, sinceLastMs: Count };
const Attempt: z.ZodType<FailedAttempt> = z.union([
  z.object({ outcome: z.literal("unresolved"), name: Name, ...counts }),
  Destination.extend({
    outcome: z.enum(["refused", "unanswered", "denied"]),
    name: Name.optional(),
    isIntermittent: z.boolean().optional(),
    ...counts,
  }),
]);

/** RPC that returns a running container's failed attempts, and has its node watch it from now on. */
export const attemptsRpc = nodeMethod({
  name: "attempts",
  body: z.object({ container: z.string(), peersWithinMs: z.number().optional() }),
  item: z.object({
    ageMs: Count,
    failed: listOf(Attempt, limits.items),
    unattributed: z.object({ count: Count, sinceMs: Count }).optional(),
    /** The servers that it has used within `peersWithinMs`, and those whose response it has long awaited. */
    peers: listOf(Destination.extend({ awaitedMs: Count.optional() }), limits.items),
  }),
});

const ContainerState = z.object({
  container: StatusMessage,
  engine: z.enum(["weft", "docker", "podman"]),
  /** Set for a runtime with its own network stack, whose connections the host's kernel doesn't count. */
  isolatedBy: z.enum(["gVisor", "Kata"]).optional(),
  status: z.enum(["created", "running", "paused", "restarting", "exited"]),
  exit: z.object({ code: z.int().nullable(), sinceMs: Count, isOomKilled: z.boolean() }).optional(),
  /** Set while the health check isn't passing. `output` is from its last failure. */
  health: z.object({ status: z.enum(["starting", "unhealthy"]), output: StatusMessage }).optional(),
  lastLogLine: StatusMessage.optional(),
  /** Newest first. */
  errors: listOf(LoggedError, logLimits.errors),
  /** When weft last sent probes from the container. */
  sinceProbesMs: listOf(Count, limits.items),
  addresses: listOf(AddressText, limits.items),
  /** The TCP ports that it listens on, lowest first. `address` is unset if other containers can't reach the port. */
  ports: listOf(z.object({ port: Port, address: AddressText.optional() }), limits.items),
  /** Its TCP ports that are published on all of the node's addresses. */
  published: listOf(z.object({ port: Port, hostPort: Port }), limits.items),
  /** The value of its `weft.http` label. */
  httpLabel: StatusMessage.optional(),
  /** The weft networks that it is connected to, or was before it stopped. */
  networks: listOf(StatusMessage, limits.items),
  /** What it is failing to reach, or was before it stopped. */
  failed: listOf(Attempt, limits.items),
});
export type ContainerState = z.infer<typeof ContainerState>;

/** RPC that describes the container with a name, alias or Compose service, even if it has stopped. */
export const stateRpc = nodeMethod({
  name: "container-state",
  body: z.object({ name: z.string() }),
  item: ContainerState,
});

const Neighbor = z.object({
  container: StatusMessage,
  /** What a client on the same network dials: the name of its service, or else its own. */
  host: StatusMessage,
  addresses: listOf(AddressText, limits.items),
  /** The TCP ports that it listens on, other than on loopback. The wanted port comes first. */
  ports: listOf(Port, limits.items),
  /** Set for a container that had the wanted address until it stopped, this long ago. */
  stoppedMs: Count.optional(),
});
export type Neighbor = z.infer<typeof Neighbor>;

/** RPC that lists a node's containers on `networks`. Networks local to a node count only on the node `origin`. */
export const neighborsRpc = nodeMethod({
  name: "neighbors",
  body: z.object({
    origin: z.string(),
    networks: z.array(z.string()),
    port: Port.optional(),
    address: AddressText.optional(),
  }),
  item: Neighbor,
});
