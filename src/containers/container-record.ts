import type { EndpointConfig, SandboxCreate } from "../api/index.ts";
import { type Id, WeftError } from "../core/index.ts";
import type { ProcessIdentity } from "../runtime/index.ts";

/** The end of a command. */
export interface Ending {
  /** 128 + n for signal n. Null if it is unknown. */
  readonly code: number | null;
  /** ms since 1970. */
  readonly at: number;
  /** Why the command could not start. Otherwise empty. */
  readonly error: string;
}

/** A running command. */
export interface RunningProcess {
  readonly identity: ProcessIdentity;
  /** ms since 1970. */
  readonly startedAt: number;
}

/**
 * The daemon's record of a container: its configuration, and the state of its command. The controller has a sandbox
 * with the same id, which holds the network namespace and the endpoints. It exists only while the container is open,
 * that is, while its command runs. A container without a command is always open.
 */
export interface ContainerRecord {
  readonly id: Id;
  readonly name: string;
  /** ms since 1970. */
  readonly created: number;
  readonly config: SandboxCreate;
  /** The networks of the container when it is open. Connecting and disconnecting change them. */
  readonly networks: readonly EndpointConfig[];
  readonly process?: RunningProcess | undefined;
  readonly ending?: Ending | undefined;
  /** When the command was last started, in ms since 1970. */
  readonly startedAt?: number | undefined;
  /** The number of automatic restarts since a user started the command. */
  readonly restarts: number;
  /** True if a user stopped the command, or sent it a signal to do so. It is then not restarted. */
  readonly stopped: boolean;
  /** True if the command has ended and will be restarted. */
  readonly restarting?: boolean | undefined;
  /** The delay before the last restart, in ms. */
  readonly lastDelayMs?: number | undefined;
}

/** Returns true if the container needs its sandbox in the controller. */
export function isOpen(record: ContainerRecord): boolean {
  return record.process !== undefined || record.restarting === true || record.config.Command === undefined;
}

/** Throws NO_COMMAND if the container has no command. */
export function requireCommand({ config, name }: ContainerRecord): void {
  if (config.Command === undefined)
    throw new WeftError("NO_COMMAND", `sandbox ${name} has no command to start`);
}

/** Returns the process of a running command. Throws SANDBOX_NOT_RUNNING. */
export function requireProcess({ name, process }: ContainerRecord): ProcessIdentity {
  if (process !== undefined) return process.identity;
  throw new WeftError("SANDBOX_NOT_RUNNING", `sandbox ${name} is not running`);
}

/** Throws SANDBOX_NOT_RUNNING if the command has ended, so that a client cannot attach. The message is Docker's. */
export function refuseEnded({ name, process, restarting, ending }: ContainerRecord): void {
  if (process !== undefined || (ending === undefined && restarting !== true)) return;
  const words = restarting === true ? "is restarting, wait until it is running" : "is not running";
  throw new WeftError("SANDBOX_NOT_RUNNING", `sandbox ${name} ${words}`);
}
