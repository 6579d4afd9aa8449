import { z } from "zod";
import { ContainerCreate, EndpointConfig } from "../api/index.ts";
import type { ContainerLabels } from "../cnm/index.ts";
import { WeftError } from "../core/index.ts";
import type { ProcessIdentity } from "../runtime/index.ts";
import { arrayOf, IdText, recordOf, withoutLimits } from "../store/index.ts";

/** The end of a command. */
const Ending = recordOf({
  /** 128 + n for signal n. Null if it is unknown. */
  code: z.number().nullable(),
  /** ms since 1970. */
  at: z.number(),
  /** Why the command could not start. Otherwise empty. */
  error: z.string(),
});
export type Ending = z.infer<typeof Ending>;

/** The schema is here and not in src/runtime, because the command line loads that folder and starts sooner without zod. */
const StoredProcess: z.ZodType<ProcessIdentity> = recordOf({
  pid: z.number(),
  startTicks: z.number(),
  bootId: z.string(),
});

/** A running command. */
const RunningProcess = recordOf({
  identity: StoredProcess,
  /** ms since 1970. */
  startedAt: z.number(),
});
export type RunningProcess = z.infer<typeof RunningProcess>;

/**
 * The daemon's record of a container: its configuration, and the state of its command. The controller has a sandbox
 * with the same id, which holds the network namespace and the endpoints. It exists only while the container is open,
 * that is, while its command runs. A container without a command is always open.
 */
export const ContainerRecord = recordOf({
  id: IdText,
  name: z.string(),
  /** ms since 1970. */
  created: z.number(),
  /** The daemon's configuration can give it values that a request cannot have, such as a very small size of logs. */
  config: withoutLimits(ContainerCreate),
  /** The id of its image. `config` has the image's defaults already. */
  image: IdText.optional(),
  /** What an engine calls the image of its container. It is only for people. */
  engineImage: z.string().optional(),
  /** The keys of the labels that its image has chosen. Policies trust only the other labels. */
  imageLabels: arrayOf(z.string()).optional(),
  /** Set while the container's engine has not told its labels. */
  awaitsLabels: z.literal(true).optional(),
  /** The networks of the container when it is open. Connecting and disconnecting change them. */
  networks: arrayOf(withoutLimits(EndpointConfig)),
  process: RunningProcess.optional(),
  ending: Ending.optional(),
  /** When the command was last started, in ms since 1970. */
  startedAt: z.number().optional(),
  /** The number of automatic restarts since a user started the command. */
  restarts: z.number(),
  /** True if a user stopped the command, or sent it a signal to do so. It is then not restarted. */
  stopped: z.boolean(),
  /** True if the command has ended and will be restarted. */
  restarting: z.boolean().optional(),
  /** The delay before the last restart, in ms. */
  lastDelayMs: z.number().optional(),
});
export type ContainerRecord = z.infer<typeof ContainerRecord>;

/** Returns true if the container needs its sandbox in the controller. */
export function isOpen(record: ContainerRecord): boolean {
  return record.process !== undefined || record.restarting === true || record.config.Command === undefined;
}

/** Returns a container's labels by who has chosen them. `imageLabels` are keys. */
export function labelsByOrigin(
  labels: Readonly<Record<string, string>>,
  imageLabels: readonly string[] = [],
): ContainerLabels {
  const those = (isOfImage: boolean) =>
    Object.fromEntries(Object.entries(labels).filter(([key]) => imageLabels.includes(key) === isOfImage));
  return { given: those(false), ofImage: those(true) };
}

/** Returns the signal that stops a container's command. */
export function stopSignalOf({ config }: Pick<ContainerRecord, "config">): string {
  return config.StopSignal ?? "SIGTERM";
}

/** Returns the names of a container's named volumes. */
export function volumesOf({ config }: ContainerRecord): readonly string[] {
  return (config.Command?.Mounts ?? []).flatMap(({ Type, Source }) =>
    Type === "volume" && Source !== "" ? Source : [],
  );
}

/** Throws NO_COMMAND if the container has no command. */
export function requireCommand({ config, name }: ContainerRecord): void {
  if (config.Command === undefined)
    throw new WeftError("NO_COMMAND", `sandbox ${name} has no command to start`);
}

/** Returns the process of a running command. Throws CONTAINER_NOT_RUNNING. */
export function requireProcess({ name, process }: ContainerRecord): ProcessIdentity {
  if (process !== undefined) return process.identity;
  throw new WeftError("CONTAINER_NOT_RUNNING", `sandbox ${name} is not running`);
}

/** Throws CONTAINER_NOT_RUNNING if the command has ended, so that a client cannot attach. The message is Docker's. */
export function refuseEnded({ name, process, restarting, ending }: ContainerRecord): void {
  if (process !== undefined || (ending === undefined && restarting !== true)) return;
  const words = restarting === true ? "is restarting, wait until it is running" : "is not running";
  throw new WeftError("CONTAINER_NOT_RUNNING", `sandbox ${name} ${words}`);
}
