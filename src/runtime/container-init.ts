import type { Sandbox, SandboxRecord } from "../cnm/index.ts";
import type { Id } from "../core/index.ts";

/** A mount in the command's file system: a file or folder of the host, a volume, or a new tmpfs. */
export type MountInit =
  | {
      readonly type: "bind";
      /** Absolute path of a file or folder on the host. What the command writes there reaches the host. */
      readonly source: string;
      readonly target: string;
      readonly readOnly?: boolean;
      /** Create a folder on the host when `source` does not exist. */
      readonly createSource?: boolean;
      /** Whether later mounts below it reach the other side (mount_namespaces(7)), such as `rslave`; `rprivate` when not given. */
      readonly propagation?: string | undefined;
    }
  | {
      readonly type: "volume";
      /** A folder of the host that is alone in its parent. When not given, the volume is a new folder that ends with the container. */
      readonly source?: string | undefined;
      readonly target: string;
      readonly readOnly?: boolean;
      /** Do not fill an empty volume with the files at `target`. */
      readonly noCopy?: boolean;
    }
  | {
      readonly type: "tmpfs";
      readonly target: string;
      /** Mount options as in mount(8): `size=64m`, `mode=1777`, `noexec`. */
      readonly options?: readonly string[];
    };

/** A device of the host that a command may use, or a folder with devices. */
export interface DeviceInit {
  readonly source: string;
  readonly target: string;
  /** Some of the letters r for read, w for write and m for mknod. */
  readonly access: string;
}

/** Resource limits for a command and all processes that it starts. A missing field means no limit. */
export interface LimitsInit {
  readonly memoryBytes?: number;
  /** Number of processors, also fractional: 1.5. */
  readonly cpus?: number;
  readonly processes?: number;
}

/** A limit of setrlimit(2). The name has no RLIMIT_ prefix: `nofile`. */
export interface UlimitInit {
  readonly name: string;
  readonly soft: number;
  readonly hard: number;
}

/** Changes to the default capabilities. Names with or without `CAP_`, in any case, or `ALL`. */
export interface CapabilityInit {
  readonly add?: readonly string[];
  readonly drop?: readonly string[];
}

/** Whose namespaces a sandbox has. Default: a network namespace of its own, and the host's user namespace. */
export type SandboxNamespaces = Partial<Pick<SandboxRecord, "hostNetns" | "externalNetns" | "userNamespace">>;

/** The configuration of a container: a command, its sandbox and its restrictions. */
export interface ContainerInit {
  /** The container's id; random when not given. */
  readonly id?: Id;
  /** Provides the network, the host name, and the files hosts, resolv.conf and hostname. */
  readonly sandbox: Pick<Sandbox, "key" | "files"> & {
    info(): Pick<SandboxRecord, "containerId" | "hostname" | "domainName"> & SandboxNamespaces;
  };
  /** The program and its arguments. A program name without a slash is searched in the PATH of `environment`. */
  readonly command: readonly string[];
  /** Adds variables, or overrides PATH, HOSTNAME, HOME and TERM. weft's own environment is not passed on. */
  readonly environment?: Readonly<Record<string, string>>;
  /**
   * `NAME|UID[:GROUP|GID]`; root when not given. Names are looked up in the command's own /etc/passwd and /etc/group.
   * Without a group, the user is a member of all its groups.
   */
  readonly user?: string;
  /**
   * The working directory; `/` when not given. Without `rootfs` the command sees the host's files in this folder. This
   * holds even within /tmp and /run, where the command otherwise has its own files.
   */
  readonly cwd?: string;
  /** The command's `/` is a private copy of this folder, or of an image's layers, the top one first. Default: the host's `/`. */
  readonly rootfs?: string | readonly string[];
  readonly readOnly?: boolean;
  readonly mounts?: readonly MountInit[];
  readonly devices?: readonly DeviceInit[];
  readonly limits?: LimitsInit;
  readonly ulimits?: readonly UlimitInit[];
  readonly capabilities?: CapabilityInit;
  /** Gives all capabilities of weft and the host's devices. Allows all system calls unless `seccomp` is set. */
  readonly privileged?: boolean;
  /** The command and its child processes cannot gain rights through set-uid programs. */
  readonly noNewPrivileges?: boolean;
  /** "unconfined", or a filter as JSON in Docker's or the OCI's format; weft's default filter when not given. */
  readonly seccomp?: string;
  /** "unconfined", or the name of a loaded AppArmor profile. Default: weft's own profile, if the host enforces AppArmor. */
  readonly appArmor?: string;
  /** Run a small init as process 1. It forwards signals to the command and reaps orphaned processes. */
  readonly init?: boolean;
  /** Connect the command to a terminal instead of three separate streams. */
  readonly terminal?: boolean;
  /**
   * The source of the command's standard input:
   * - "none": no input.
   * - "attached": the attached clients. The input ends when one of them ends it.
   * - "kept": the attached clients, but the input never ends, so clients can attach and leave.
   */
  readonly input?: "none" | "attached" | "kept";
  /** Size in bytes at which the log is rotated. Default: no limit. */
  readonly logBytes?: number;
  /** Number of log files to keep, including the current one. Default: 1. */
  readonly logFiles?: number;
}
