import { z } from "zod";
import { CommandConfig, ContainerCreate, HealthCheck } from "./container.ts";
import { Seconds, StringMap, Time } from "./fields.ts";
import { RegistryAccess } from "./image.ts";
import { SecretReference } from "./secret.ts";

/** Container template for a service's tasks. The omitted fields are derived from the service. */
export const TaskContainer = ContainerCreate.omit({
  Name: true,
  Netns: true,
  Ports: true,
  ExposedPorts: true,
  PublishAllPorts: true,
  RestartPolicy: true,
  AutoRemove: true,
  Health: true,
})
  .extend({ Command: CommandConfig.prefault({}) })
  .meta({ id: "TaskContainer" });
export type TaskContainer = z.infer<typeof TaskContainer>;

/** A port published by a service. */
export const ServicePort = z
  .strictObject({
    Published: z
      .number()
      .int()
      .min(0)
      .max(65_535)
      .default(0)
      .meta({ description: "The port of the nodes. For 0, weft chooses one from 30000 to 32767." }),
    HostAddress: z.string().max(64).optional().meta({
      description:
        "Opens the port only at this address of the nodes, at their addresses in this subnet, or at those of this interface. 0.0.0.0 and :: mean all addresses.",
    }),
    Target: z.number().int().min(1).max(65_535).meta({ description: "The port in the task." }),
    Protocol: z.enum(["tcp", "udp", "sctp"]).default("tcp"),
    Mode: z.enum(["ingress", "host"]).default("ingress").meta({
      description: "ingress: on every node, by the routing mesh. host: on each node that runs a task.",
    }),
  })
  .meta({ id: "ServicePort" });
export type ServicePort = z.infer<typeof ServicePort>;

/** Resources reserved per task. The scheduler never reserves more than a node's capacity. */
export const Reservations = z
  .strictObject({
    Memory: z.number().int().min(0).default(0).meta({ description: "Bytes." }),
    NanoCpus: z.number().int().min(0).default(0).meta({ description: "Billionths of a CPU." }),
  })
  .meta({ id: "Reservations" });
export type Reservations = z.infer<typeof Reservations>;

/** Rolling update settings. */
const UpdateConfig = z
  .strictObject({
    Parallelism: z
      .number()
      .int()
      .min(0)
      .default(1)
      .meta({ description: "How many tasks are replaced at a time. 0 means all." }),
    Delay: Seconds.default(0).meta({ description: "Seconds between two steps." }),
    Order: z.enum(["stop-first", "start-first"]).default("stop-first"),
    FailureAction: z
      .enum(["pause", "continue", "rollback"])
      .default("pause")
      .meta({ description: "What follows when a new task fails." }),
    Monitor: Seconds.default(5).meta({
      description: "How many seconds a new task has to run before it counts as good.",
    }),
  })
  .meta({ id: "UpdateConfig" });

/** The user-defined configuration of a service. */
export const ServiceSpec = z
  .strictObject({
    Name: z.string(),
    Labels: StringMap.default({}),
    Mode: z
      .enum(["replicated", "global"])
      .default("replicated")
      .meta({ description: "global: one task on each node." }),
    Replicas: z
      .number()
      .int()
      .min(0)
      .max(10_000, "a service can have at most 10000 replicas")
      .default(1)
      .meta({ description: "Only for replicated." }),
    Container: TaskContainer.prefault({}),
    Secrets: z.array(SecretReference).default([]),
    Configs: z.array(SecretReference).default([]),
    Health: HealthCheck.optional(),
    EndpointMode: z.enum(["vip", "dnsrr"]).default("vip").meta({
      description: "Whether the service's name leads to a virtual IP, or to the tasks' own addresses.",
    }),
    FixedVIPs: z.array(z.string()).optional().meta({
      description:
        "The service's virtual IPs, at most one in each subnet of its networks. The managers choose the others.",
    }),
    Balance: z
      .enum(["round-robin", "client"])
      .default("round-robin")
      .meta({ description: "client: all connections from one address lead to the same task." }),
    ForceUpdate: z
      .number()
      .int()
      .default(0)
      .meta({ description: "Another number replaces all tasks, although nothing else has changed." }),
    Ports: z.array(ServicePort).default([]),
    Constraints: z.array(z.string()).default([]).meta({
      description:
        "Such as node.labels.zone==a or node.role!=manager. Also node.id, node.hostname, node.platform.os and node.platform.arch.",
    }),
    MaxReplicasPerNode: z.number().int().min(0).default(0).meta({ description: "0 means no limit." }),
    Reservations: Reservations.prefault({}),
    Failover: z.enum(["auto", "manual"]).optional().meta({
      description:
        "Whether to replace tasks on an unreachable host, where they may still be running. Default: manual for a single replica with a writable network volume, otherwise auto.",
    }),
    Restart: z
      .strictObject({
        Condition: z.enum(["any", "on-failure", "none"]).default("any"),
        Delay: Seconds.default(5).meta({
          description:
            "Seconds before a task is replaced. Each failure in a row doubles them, up to 5 minutes.",
        }),
        MaxAttempts: z.number().int().min(0).default(0).meta({ description: "0 means no limit." }),
      })
      .prefault({})
      .meta({ description: "When a task that has ended is replaced." }),
    Update: UpdateConfig.prefault({}),
  })
  .meta({ id: "ServiceSpec" });
export type ServiceSpec = z.infer<typeof ServiceSpec>;
export type ServiceSpecInput = z.input<typeof ServiceSpec>;

/** Request body for creating or updating a service. */
export const ServiceRequest = ServiceSpec.extend({ Registries: RegistryAccess.optional() }).meta({
  id: "ServiceRequest",
});
export type ServiceRequest = z.infer<typeof ServiceRequest>;

/** Progress of a service's latest rolling update. */
const UpdateStatus = z
  .strictObject({
    State: z.enum(["updating", "paused", "completed", "rolling-back", "rolled-back"]),
    Message: z.string(),
    Changed: Time,
    Version: z
      .number()
      .int()
      .meta({ description: "The service version that started this update or rollback." }),
    IsRollback: z
      .literal(true)
      .optional()
      .meta({ description: "Set for a rollback, which cannot be undone." }),
    FailedVersion: z
      .number()
      .int()
      .optional()
      .meta({ description: "The service version at which a new task failed, if one did." }),
  })
  .meta({ id: "UpdateStatus" });

/** Why a published port is unreachable. */
export const PortProblem = z.strictObject({
  Code: z.enum(["port-unavailable", "no-matching-address", "no-tcp-listener", "no-udp-listener"]),
  Message: z.string(),
});
export type PortProblem = z.infer<typeof PortProblem>;

/** A service's spec and current status. */
export const Service = z
  .strictObject({
    Id: z.string(),
    Created: Time,
    Updated: Time,
    Version: z.number().int().meta({ description: "Counts the changes of the configuration." }),
    Spec: ServiceSpec,
    Running: z.number().int().meta({ description: "The number of tasks that run." }),
    Desired: z.number().int().meta({ description: "The number of tasks that should run." }),
    VirtualIPs: z
      .record(z.string(), z.array(z.string()))
      .meta({ description: "By the names of the networks." }),
    Settled: z.boolean().meta({ description: "Whether the last change has reached all tasks." }),
    Stable: z.boolean().meta({ description: "Whether every running task has outlasted the monitor period." }),
    Problems: z.array(z.string()).meta({ description: "Why tasks are missing." }),
    FailedTask: z.string().optional().meta({
      description: "The name of the task that most recently exited or failed, if it explains a problem.",
    }),
    Warnings: z
      .array(z.string())
      .meta({ description: "Data that the running tasks will lose when they are replaced." }),
    BoundNodes: z
      .record(z.string(), z.array(z.string()))
      .meta({ description: "The volumes that tie its tasks to a node, by node ID." }),
    CrowdedNode: z
      .string()
      .optional()
      .meta({ description: "The node that runs all replicas, if other nodes could run some." }),
    ClosedPorts: z
      .array(PortProblem)
      .meta({ description: "Why published ports are closed on some nodes, or in some tasks." }),
    UpdateStatus: UpdateStatus.optional(),
  })
  .meta({ id: "Service" });
export type Service = z.infer<typeof Service>;

/** Response to a service change. Match `Version` against `UpdateStatus` to track its rollout. */
export const ServiceChange = z
  .strictObject({ Id: z.string(), Version: z.number().int(), Warnings: z.array(z.string()) })
  .meta({ id: "ServiceChange" });
export type ServiceChange = z.infer<typeof ServiceChange>;

/** A subset of Docker Swarm's task states. */
export const TaskState = z
  .enum([
    "pending",
    "assigned",
    "preparing",
    "ready",
    "starting",
    "running",
    "complete",
    "failed",
    "rejected",
    "shutdown",
    "orphaned",
  ])
  .meta({
    id: "TaskState",
    description:
      "pending: no node has it yet; ready: its node has prepared it and is waiting to start it; starting: it runs, but is not healthy yet; complete: its command ended with status 0; rejected: its node could not start it; shutdown: it was stopped; orphaned: its node is gone.",
  });
export type TaskState = z.infer<typeof TaskState>;

export const Task = z
  .strictObject({
    Id: z.string(),
    Name: z.string().meta({ description: "Also the name of its sandbox on the node." }),
    Service: z.string(),
    Slot: z.number().int().meta({ description: "Counts a service's replicas from 1. 0 for mode global." }),
    Node: z.string().meta({ description: "The node's hostname. Empty while no node has the task." }),
    Networks: z.array(z.string()).meta({ description: "The names of its networks." }),
    Image: z.string().optional(),
    Ports: z.array(ServicePort).optional().meta({ description: "Its ports of mode host." }),
    DesiredState: z.enum(["running", "shutdown"]),
    State: TaskState,
    Message: z.string().meta({ description: "Why the task waits or has ended." }),
    Created: Time,
    Changed: Time,
    NotBefore: Time.optional().meta({
      description: "The end of the pause before it replaces an ended task.",
    }),
  })
  .meta({ id: "Task" });
export type Task = z.infer<typeof Task>;

/** Selects the services to watch. */
export const ServiceProgressRequest = z
  .strictObject({ Services: z.array(z.string()).meta({ description: "Names or ids." }) })
  .meta({ id: "ServiceProgressRequest" });

/** An incremental update on the watched services and their tasks. */
export const ServiceProgress = z
  .strictObject({
    Services: z.array(Service).meta({ description: "In the order of the request." }),
    Tasks: z.array(Task).meta({ description: "At first all their tasks, and then those that have changed." }),
    RemovedTasks: z
      .array(z.string())
      .meta({ description: "The ids of the tasks that are no longer listed." }),
  })
  .meta({ id: "ServiceProgress" });
export type ServiceProgress = z.infer<typeof ServiceProgress>;

/** A log line from a task. */
export const TaskOutput = z
  .strictObject({
    Task: z.string().meta({ description: "The task's name." }),
    Node: z.string().meta({ description: "The hostname of the task's node." }),
    Time: z.string().meta({ description: "RFC 3339." }),
    Stream: z.enum(["stdout", "stderr"]),
    Text: z
      .string()
      .meta({ description: "Without the line's end. A very long line comes as several lines." }),
  })
  .meta({ id: "TaskOutput" });
export type TaskOutput = z.infer<typeof TaskOutput>;
