import { z } from "zod";
import { Seconds, StringMap, Time } from "./fields.ts";
import { EndpointConfig } from "./network.ts";
import { VolumeCreate } from "./volume.ts";

/** A bind mount, tmpfs or volume in a container's filesystem. */
export const Mount = z
  .strictObject({
    Type: z.enum(["bind", "tmpfs", "volume"]),
    Source: z.string().default("").meta({
      description: "A path on the host, or a volume's name. A volume without a name ends with its sandbox.",
    }),
    Target: z.string(),
    ReadOnly: z.boolean().default(false),
    CreateSource: z.boolean().default(false).meta({
      description: "Create the source as a directory if it does not exist, as `docker run -v` does.",
    }),
    Options: z.array(z.string()).default([]).meta({
      description:
        "For tmpfs those of mount(8), such as size=64m. For bind a propagation, such as rslave. For volume nocopy. Only engines use z and Z.",
    }),
    Volume: VolumeCreate.pick({ Labels: true, Options: true })
      .optional()
      .meta({ description: "The settings of the named volume, if the host has to create it." }),
  })
  .meta({ id: "Mount" });
export type Mount = z.infer<typeof Mount>;

/** A host device exposed to a container. */
const Device = z
  .strictObject({
    Source: z.string().meta({ description: "A device on the host, or a directory with devices." }),
    Target: z.string(),
    Permissions: z
      .string()
      .regex(/^[rwm]{1,3}$/, "expected some of the letters rwm")
      .default("rwm"),
  })
  .meta({ id: "Device" });

/** Container health check. Omitted fields fall back to the image's values, then to the defaults. */
export const HealthCheck = z
  .strictObject({
    Args: z.array(z.string()).optional().meta({
      description:
        "A program in the sandbox that exits with 0 if all is well. Empty turns an image's check off.",
    }),
    Interval: Seconds.min(0.01).optional().meta({ description: "Seconds between two checks. Default: 30." }),
    Timeout: Seconds.min(0.01)
      .optional()
      .meta({ description: "Seconds after which a check has failed. Default: 30." }),
    Retries: z
      .number()
      .int()
      .min(1)
      .optional()
      .meta({ description: "After so many failures in a row, the command is unhealthy. Default: 3." }),
    StartPeriod: Seconds.optional().meta({
      description: "Seconds after the start in which failures do not count. Default: 0.",
    }),
    StartInterval: Seconds.min(0.01).optional().meta({
      description: "Seconds between checks during the start period. Default: backs off from 0.5 to 5.",
    }),
  })
  .meta({ id: "HealthCheck" });
export type HealthCheck = z.infer<typeof HealthCheck>;

/** A resource limit; see setrlimit(2). */
const Ulimit = z
  .strictObject({
    Name: z.string().meta({ description: "The name without RLIMIT_, such as nofile or nproc." }),
    Soft: z.number().int().min(0),
    Hard: z.number().int().min(0),
  })
  .meta({ id: "Ulimit" });

/** A container's process, filesystem, security settings and resource limits. */
export const CommandConfig = z
  .strictObject({
    Image: z.string().optional().meta({
      description:
        "The image with the root file system and the defaults of the command. The host must have it.",
    }),
    Entrypoint: z
      .array(z.string())
      .optional()
      .meta({ description: "The words before Args. Default: the image's." }),
    Args: z.array(z.string()).default([]).meta({ description: "Default: the image's command." }),
    Env: z.array(z.string()).default([]).meta({ description: "NAME=value" }),
    WorkingDir: z.string().default(""),
    User: z
      .string()
      .default("")
      .meta({ description: "name, uid, name:group or uid:gid. Default: the image's user, or root." }),
    Tty: z.boolean().default(false),
    OpenStdin: z.boolean().default(false),
    Rootfs: z.string().default("").meta({
      description: "Without an image, the directory whose copy is the root file system. Default: /.",
    }),
    ReadonlyRootfs: z.boolean().default(false),
    CapAdd: z.array(z.string()).default([]),
    CapDrop: z.array(z.string()).default([]),
    Privileged: z.boolean().default(false),
    SecurityOpt: z.array(z.string()).default([]).meta({
      description:
        "no-new-privileges, apparmor=PROFILE, apparmor=unconfined, seccomp=unconfined, or seccomp= followed by a seccomp profile as JSON.",
    }),
    Init: z
      .boolean()
      .default(false)
      .meta({ description: "Run a small init as process 1. It forwards signals and reaps zombies." }),
    Mounts: z.array(Mount).default([]),
    Devices: z.array(Device).optional(),
    Memory: z.number().int().min(0).default(0).meta({ description: "Bytes. 0 means no limit." }),
    NanoCpus: z
      .number()
      .int()
      .min(0)
      .default(0)
      .meta({ description: "Billionths of a CPU. 0 means no limit." }),
    PidsLimit: z
      .number()
      .int()
      .min(0)
      .default(0)
      .meta({ description: "Number of processes. 0 means no limit." }),
    Ulimits: z.array(Ulimit).default([]),
  })
  .meta({ id: "CommandConfig" });
export type CommandConfig = z.infer<typeof CommandConfig>;

/** When to restart a container after it exits. */
export const RestartPolicy = z
  .strictObject({
    Name: z.enum(["no", "on-failure", "always", "unless-stopped"]).default("no"),
    MaximumRetryCount: z
      .number()
      .int()
      .min(0)
      .default(0)
      .meta({ description: "The number of restarts. 0 means no limit. Only for on-failure." }),
  })
  .meta({ id: "RestartPolicy" });
export type RestartPolicy = z.infer<typeof RestartPolicy>;

/** Log rotation and log driver settings. */
const LogConfig = z
  .strictObject({
    MaxSize: z.number().int().min(4096).optional().meta({
      description: "Bytes of one file. Default: 10 MiB, or the value in the daemon's configuration.",
    }),
    MaxFile: z
      .number()
      .int()
      .min(1)
      .max(100)
      .optional()
      .meta({ description: "Number of files. Default: 3, or the value in the daemon's configuration." }),
    Driver: z.string().optional().meta({
      description: "For tasks that an engine runs: its log driver. weft's own logs have one format.",
    }),
    Options: StringMap.optional().meta({ description: "Further options of that driver, such as tag." }),
  })
  .meta({ id: "LogConfig" });

/** Request body for creating a container. */
export const ContainerCreate = z
  .strictObject({
    Name: z.string().default("").meta({ description: "Default: a random name." }),
    Labels: StringMap.default({}),
    NetworkMode: z.string().default("").meta({
      description:
        "host, none or container:CONTAINER. If this and Networks are empty, the sandbox is on the network `bridge`.",
    }),
    Networks: z.array(EndpointConfig).default([]),
    Netns: z.string().default("").meta({ description: "The path of an existing network namespace to use." }),
    Hostname: z.string().default(""),
    Domainname: z.string().default(""),
    Dns: z.array(z.string()).default([]),
    DnsSearch: z.array(z.string()).default([]),
    DnsOptions: z.array(z.string()).default([]),
    ExtraHosts: z.array(z.string()).default([]).meta({ description: "name:address or name:host-gateway" }),
    Sysctls: StringMap.default({}),
    Ports: z
      .array(z.string())
      .default([])
      .meta({ description: "Ports in the format of `weft run --publish`." }),
    ExposedPorts: z.array(z.string()).default([]),
    PublishAllPorts: z.boolean().default(false),
    Command: CommandConfig.optional(),
    RestartPolicy: RestartPolicy.prefault({}),
    AutoRemove: z.boolean().default(false),
    Health: HealthCheck.optional(),
    StopSignal: z.string().optional().meta({ description: "Default: the image's, or SIGTERM." }),
    StopTimeout: z
      .number()
      .int()
      .min(0)
      .default(10)
      .meta({ description: "Seconds between the stop signal and SIGKILL." }),
    LogConfig: LogConfig.prefault({}),
  })
  .meta({ id: "ContainerCreate" });
export type ContainerCreate = z.infer<typeof ContainerCreate>;
export type ContainerCreateInput = z.input<typeof ContainerCreate>;

/** A container's lifecycle status. */
export const ContainerStatus = z
  .enum(["created", "running", "restarting", "exited"])
  .meta({ id: "ContainerStatus" });
export type ContainerStatus = z.infer<typeof ContainerStatus>;

/** Runtime state of a container's process. */
export const ContainerState = z
  .strictObject({
    Status: ContainerStatus,
    Running: z.boolean(),
    Pid: z
      .number()
      .int()
      .meta({ description: "The process id on the host. 0 if the command is not running." }),
    ExitCode: z.number().int().nullable().meta({
      description:
        "128 + n if signal n ended the command. null while the command runs, and if the status is unknown.",
    }),
    Error: z.string().meta({ description: "Why the command could not be started. Otherwise empty." }),
    Health: z
      .strictObject({ Status: z.enum(["starting", "healthy", "unhealthy"]), Message: z.string() })
      .optional()
      .meta({ description: "Only while a command with a health check runs." }),
    RestartCount: z.number().int(),
    StartedAt: Time,
    FinishedAt: Time,
  })
  .meta({ id: "ContainerState" });
export type ContainerState = z.infer<typeof ContainerState>;

/** An endpoint as shown when inspecting a container. */
export const ContainerEndpoint = z
  .strictObject({
    NetworkID: z.string(),
    EndpointID: z.string(),
    Gateway: z.string(),
    IPAddress: z.string(),
    IPPrefixLen: z.number().int(),
    IPv6Gateway: z.string(),
    GlobalIPv6Address: z.string(),
    GlobalIPv6PrefixLen: z.number().int(),
    MacAddress: z.string(),
    Interface: z.string(),
    Aliases: z.array(z.string()),
    DNSNames: z.array(z.string()),
    GwPriority: z.number().int(),
    DriverOpts: StringMap,
  })
  .meta({ id: "ContainerEndpoint" });
export type ContainerEndpoint = z.infer<typeof ContainerEndpoint>;

/** The host address and port of a published port. */
const PortBinding = z.strictObject({ HostIp: z.string(), HostPort: z.string() }).meta({ id: "PortBinding" });

/** Full container details, as returned by inspect. */
export const Container = z
  .strictObject({
    Id: z.string(),
    Name: z.string(),
    Created: Time,
    Labels: StringMap,
    Image: z.string().optional().meta({ description: "The id of its image." }),
    State: ContainerState,
    Config: ContainerCreate,
    SandboxKey: z
      .string()
      .meta({ description: "The path of the sandbox's network namespace. Empty if it has none." }),
    LogPath: z.string(),
    NetworkMode: z.string(),
    Networks: z
      .record(z.string(), ContainerEndpoint)
      .meta({ description: "The endpoints by the names of their networks." }),
    Ports: z.record(z.string(), z.array(PortBinding)).meta({
      description:
        "Published ports, by `port/protocol`. On networks with gateway mode `routed`, HostIp is the sandbox's own address.",
    }),
  })
  .meta({ id: "Container" });
export type Container = z.infer<typeof Container>;

/** An entry in a container listing. */
export const ContainerSummary = z
  .strictObject({
    Id: z.string(),
    Name: z.string(),
    Image: z.string().optional(),
    Command: z.string(),
    Created: Time,
    State: ContainerStatus,
    Status: z
      .string()
      .meta({ description: "The state for people to read: Up 3 minutes, Exited (0) 2 hours ago." }),
    Health: z.enum(["starting", "healthy", "unhealthy"]).optional(),
    Ports: z.string(),
    Labels: StringMap,
    Networks: z.array(z.string()),
    IPAddresses: z.array(z.string()),
    Engine: z.enum(["docker", "podman", "cni"]).optional().meta({
      description: "Absent for weft's own containers. cni stands for every other user of the CNI plugin.",
    }),
  })
  .meta({ id: "ContainerSummary" });
export type ContainerSummary = z.infer<typeof ContainerSummary>;

/** A container's exit code, or null if unknown. */
export const WaitResult = z
  .strictObject({ StatusCode: z.number().int().nullable() })
  .meta({ id: "WaitResult" });
export type WaitResult = z.infer<typeof WaitResult>;

/** The conmon files that `weft run` and `weft attach` use. Requires root on the same host. */
export const ContainerConsole = z
  .strictObject({
    Id: z.string(),
    Socket: z.string().meta({
      description:
        "The path of conmon's socket, of type SOCK_SEQPACKET. Each message from it is one byte, 2 for standard output or 3 for standard error, followed by output.",
    }),
    Control: z.string().meta({
      description: "A FIFO that accepts the size of the terminal as `1 ROWS COLUMNS` and a newline.",
    }),
    ExitFile: z.string().meta({
      description: "A file that conmon writes when the command has ended. It contains the exit status.",
    }),
    Tty: z.boolean(),
    OpenStdin: z.boolean(),
  })
  .meta({ id: "Attachment" }); // its name in the OpenAPI file
export type ContainerConsole = z.infer<typeof ContainerConsole>;

/** A process to exec in a container. Omitted fields are inherited from the main process. */
export const ExecCreate = z
  .strictObject({
    Args: z.array(z.string()).min(1),
    Env: z.array(z.string()).default([]).meta({ description: "NAME=value" }),
    WorkingDir: z.string().default(""),
    User: z.string().default(""),
    Tty: z.boolean().default(false),
    Privileged: z.boolean().default(false),
  })
  .meta({ id: "ExecCreate" });
export type ExecCreate = z.infer<typeof ExecCreate>;
export type ExecCreateInput = z.input<typeof ExecCreate>;

/** A process running in a container. */
export const ContainerProcess = z
  .strictObject({
    Pid: z.number().int().meta({ description: "The process id on the host." }),
    ParentPid: z.number().int(),
    Uid: z.number().int(),
    CpuSeconds: z.number(),
    MemoryBytes: z.number().int().meta({ description: "Resident memory." }),
    Command: z.string(),
  })
  .meta({ id: "ContainerProcess" });
export type ContainerProcess = z.infer<typeof ContainerProcess>;
