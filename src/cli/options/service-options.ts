import { type Command, InvalidArgumentError } from "commander";
import type { ServicePort, ServiceSpecInput, TaskImage } from "../../api/index.ts";
import { parseDuration } from "../../core/index.ts";
import type { CliEnvironment } from "../context.ts";
import {
  addFieldOptions,
  count,
  csvFields,
  type FieldOption,
  type FieldsOf,
  flag,
  list,
  listOf,
  type OptionsFor,
  splitAtEquals,
  text,
  words,
} from "../weft-command.ts";
import { longMount, tmpfsMount, volumeMount } from "./mounts.ts";
import { parseNetwork } from "./network-attachment.ts";
import { commandOptions, lifecycleOptions, nameOptions, networkOptions } from "./sandbox-options.ts";

// The tables below map the options of `weft service create` and `weft service update` to the fields of the API request.

/** The options for the fields of the service itself. */
export const serviceOptions = {
  Replicas: { flags: "--replicas <count>", help: "Number of tasks (default: 1)", parse: count },
  Labels: words("-l, --label <key=value>", "Add a label"),
  Constraints: list("--constraint <condition>", "Use only some nodes, such as node.labels.zone==a"),
  Ports: {
    flags: "-p, --publish <port>",
    help: "Publish a port on every node: [PUBLISHED:]TARGET[/udp]",
    parse: (value: string, former: ServicePort[] = []) => [...former, ...publishedPorts(value)],
  },
  EndpointMode: choice("--endpoint-mode <mode>", "What the name leads to", ["vip", "dnsrr"]),
  Balance: choice("--balance <method>", "How to choose a task", ["round-robin", "client"]),
} satisfies Partial<OptionsFor<ServiceSpecInput>>;

const imageOptions = {
  ImageName: text("--image <image>", "Run an image, by Docker or Podman"),
  Entrypoint: text("--entrypoint <program>", "Replace the image's entrypoint"),
};

const { StopSignal, LogConfig } = lifecycleOptions;
/** The options for the field `Sandbox`. */
export const sandboxOptions = {
  Networks: listOf("--network <network>", "Connect to an overlay network (default: ingress)", parseNetwork),
  Sysctls: networkOptions.Sysctls,
  ...nameOptions,
  StopSignal,
  StopTimeout: {
    flags: "--stop-grace-period <duration>",
    help: "Time until SIGKILL (default: 10s)",
    parse: (value: string) => Math.ceil(seconds(value)),
  },
  LogConfig,
};

/** A mount, or a named volume of a container engine. */
type ServiceMount = ReturnType<typeof volumeMount> | TaskImage["Volumes"][number];

const taskCommandOptions = {
  ...commandOptions,
  Mounts: [
    listOf<ServiceMount>(
      "-v, --volume <mount>",
      "Mount a path or a volume: SOURCE:TARGET[:ro]",
      (value, environment) => {
        const [, Source, Target = "", access] = /^(\w[\w.-]*):([^:]+)(?::(ro|rw))?$/.exec(value) ?? [];
        return Source === undefined
          ? volumeMount(value, environment)
          : { Source, Target, ReadOnly: access === "ro" };
      },
    ),
    listOf<ServiceMount>("--mount <mount>", "Mount a path: type=bind,source=…,target=…", longMount),
    listOf<ServiceMount>("--tmpfs <dir>", "Mount an empty tmpfs: TARGET[:size=64m]", tmpfsMount),
  ],
};

/** The options for the field `Health`. */
export const healthOptions = {
  HealthArgs: {
    flags: "--health-cmd <command>",
    help: "Check for the task's own shell; '' for no check",
    parse: (line: string) => (line === "" ? [] : ["/bin/sh", "-c", line]),
  },
  HealthInterval: time("--health-interval <duration>", "Time between two checks (default: 30s)"),
  HealthTimeout: time("--health-timeout <duration>", "Longest time of a check (default: 30s)"),
  HealthRetries: {
    flags: "--health-retries <count>",
    help: "Failures in a row that end a task (default: 3)",
    parse: count,
  },
  HealthStartPeriod: time(
    "--health-start-period <duration>",
    "Extra time for the first success (default: 0s)",
  ),
};

/** The options that only `weft service update` has. */
export const removalOptions = {
  RemovedEnv: list("--env-rm <key>", "Remove an environment variable"),
  RemovedLabels: list("--label-rm <key>", "Remove a label"),
  RemovedConstraints: list("--constraint-rm <condition>", "Remove a constraint"),
  RemovedPorts: list("--publish-rm <port>", "Remove a published port: PUBLISHED[/udp]"),
  RemovedNetworks: list("--network-rm <network>", "Remove a network"),
  RemovedMounts: list("--mount-rm <target>", "Remove a mount"),
  Force: flag("--force", "Replace the tasks, even if nothing has changed"),
};

/** The options for the field `Restart`. The prefix tells its `Delay` from the `Delay` of `Update`. */
export const restartOptions = {
  RestartCondition: choice("--restart-condition <condition>", "When to replace an ended task", [
    "any",
    "on-failure",
    "none",
  ]),
  RestartDelay: time("--restart-delay <duration>", "First pause before a replacement (default: 5s)"),
  RestartMaxAttempts: {
    flags: "--restart-max-attempts <count>",
    help: "Give up after so many failures in a row (default: never)",
    parse: count,
  },
};

/** The options for the field `Update`. */
export const updateOptions = {
  UpdateParallelism: {
    flags: "--update-parallelism <count>",
    help: "Tasks to replace at a time; 0 means all (default: 1)",
    parse: count,
  },
  UpdateDelay: time("--update-delay <duration>", "Pause between two steps (default: 0s)"),
  UpdateOrder: choice("--update-order <order>", "What to do first with each task", [
    "stop-first",
    "start-first",
  ]),
  UpdateFailureAction: choice("--update-failure-action <action>", "What to do when a new task fails", [
    "pause",
    "continue",
    "rollback",
  ]),
  UpdateMonitor: time(
    "--update-monitor <duration>",
    "How long a new task has to run to be good (default: 5s)",
  ),
};

/** The values of the options that {@link addServiceOptions} adds. */
export type ServiceValues = FieldsOf<typeof serviceOptions> &
  FieldsOf<typeof sandboxOptions> &
  FieldsOf<typeof restartOptions> &
  FieldsOf<typeof updateOptions> &
  FieldsOf<typeof imageOptions> &
  FieldsOf<typeof healthOptions> &
  FieldsOf<typeof removalOptions> &
  FieldsOf<typeof taskCommandOptions>;

/** Adds the options that describe a service. */
export function addServiceOptions(command: Command, environment: CliEnvironment): Command {
  command.helpOption("--help", "Print the help"); // -h is the host name
  addFieldOptions(command, environment, "Options:", serviceOptions);
  addFieldOptions(command, environment, "Tasks:", sandboxOptions);
  addFieldOptions(command, environment, "Process:", { ...imageOptions, ...taskCommandOptions });
  addFieldOptions(command, environment, "Health:", healthOptions);
  addFieldOptions(command, environment, "Restarts:", restartOptions);
  return addFieldOptions(command, environment, "Updates:", updateOptions);
}

function time(flags: string, help: string): FieldOption<number> {
  return { flags, help, parse: seconds };
}

function seconds(value: string): number {
  const ms = parseDuration(value);
  if (ms === undefined) throw new InvalidArgumentError("It should be a duration, such as 10s.");
  return ms / 1000;
}

/** An option that takes a word from `options`. The first word is the default. */
export function choice<const Word extends string>(
  flags: string,
  help: string,
  options: readonly Word[],
): FieldOption<Word> {
  const listed = `${options.slice(0, -1).join(", ")} or ${options.at(-1)}`;
  return {
    flags,
    help: `${help}: ${listed} (default: ${options[0]})`,
    parse: (value) => {
      const word = options.find((one) => one === value);
      if (word !== undefined) return word;
      throw new InvalidArgumentError(`It should be ${listed}.`);
    },
  };
}

const portForm =
  "It should be [PUBLISHED:]TARGET[/tcp|udp|sctp], or published=PORT,target=PORT,protocol=tcp|udp|sctp,mode=ingress|host. A service's port is open on all addresses.";

/** Reads the value of `--publish`. The short form can have ranges of the same length. Throws InvalidArgumentError. */
export function publishedPorts(value: string): ServicePort[] {
  const short = /^(?:(?<published>[\d-]+):)?(?<target>[\d-]+)(?:\/(?<protocol>\w+))?$/.exec(value)?.groups;
  const {
    published = "0",
    target,
    protocol = "tcp",
    mode = "ingress",
    ...unknown
  } = short ?? Object.fromEntries(csvFields(value).map(splitAtEquals));
  const Protocol = (["tcp", "udp", "sctp"] as const).find((one) => one === protocol);
  if (
    target === undefined ||
    Protocol === undefined ||
    (mode !== "ingress" && mode !== "host") ||
    Object.keys(unknown).length > 0
  )
    throw new InvalidArgumentError(portForm);
  const targets = portRange(target);
  const numbers = published === "0" ? targets.map(() => 0) : portRange(published);
  if (numbers.length !== targets.length)
    throw new InvalidArgumentError("Both ranges should have the same length.");
  return targets.map((Target, at) => ({ Published: numbers[at] ?? 0, Target, Protocol, Mode: mode }));
}

function portRange(value: string): readonly number[] {
  const [, from, to = from] = /^(\d+)(?:-(\d+))?$/.exec(value) ?? [];
  const [first, last] = [Number(from), Number(to)];
  if (!(first >= 1 && first <= last && last <= 65_535))
    throw new InvalidArgumentError("A port should be a number from 1 to 65535.");
  return Array.from({ length: last - first + 1 }, (_, i) => first + i);
}
