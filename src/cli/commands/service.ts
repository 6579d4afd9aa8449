import type { Command } from "commander";
import type { Service, Task } from "../../api/index.ts";
import { durationText, systemClock } from "../../core/index.ts";
import type { CliContext } from "../context.ts";
import { write } from "../context.ts";
import { ExitError, UsageError } from "../failures.ts";
import { changedSpec } from "../options/service-change.ts";
import { addServiceOptions, choice, removalOptions, type ServiceValues } from "../options/service-options.ts";
import {
  addListingOptions,
  idText,
  type Listing,
  type ListingOptions,
  labelsText,
  listingRenderer,
} from "../text/listing.ts";
import { taskOutputLine } from "../text/task-output.ts";
import { addFormatOption } from "../text/template.ts";
import { addFieldOptions, commandPath, splitAtEquals } from "../weft-command.ts";
import { printObjects } from "./inspect.ts";
import { addLogOptions, type LogsOptions } from "./logs.ts";

/** `weft service …`. */
export function serviceCommand(command: Command, context: CliContext): void {
  createCommand(command.command("create"), context);
  listCommand(command.command("ls").alias("list"), context);
  tasksCommand(command.command("ps"), context);
  inspectCommand(command.command("inspect"), context);
  logsCommand(command.command("logs"), context);
  scaleCommand(command.command("scale"), context);
  updateCommand(command.command("update"), context);
  rollBackCommand(command.command("rollback"), context);
  removeCommand(command.command("rm").alias("remove"), context);
}

/** The option of commands that wait for a service's tasks. */
export interface DetachOption {
  readonly detach?: boolean;
}

/** Adds the {@link DetachOption}. */
export function addDetachOption(command: Command): Command {
  return command.option("-d, --detach", "Do not wait for the tasks");
}

/** How often a command asks whether its service has settled, in ms. */
const settledCheckMs = 100;

/** Waits until the last change of a service has reached its tasks. Prints what keeps it from doing so, and throws ExitError then. */
export async function waitForService(
  context: CliContext,
  name: string,
  { detach }: DetachOption,
): Promise<void> {
  while (detach !== true) {
    const service = await context.client.service(name);
    const { Settled, Problems, ClosedPorts, UpdateStatus, Spec } = service;
    const failure = failureOfLastChange(service);
    if (Settled && failure === undefined) return context.printWarnings([...Problems, ...ClosedPorts]);
    const reason = failure ?? Problems[0];
    if (reason !== undefined) {
      const undo =
        UpdateStatus?.State === "paused" ? `, or undo it by weft service rollback ${Spec.Name}` : "";
      await context.printError(
        `service ${Spec.Name} exists, but ${reason}: see weft service ps ${Spec.Name}${undo}`,
      );
      throw new ExitError(1);
    }
    await systemClock.sleep(settledCheckMs);
  }
}

/** Returns how the last change of a service has failed. Undefined if it has not failed, or if its rollback still runs. */
function failureOfLastChange({ UpdateStatus, Updated }: Service): string | undefined {
  if (UpdateStatus === undefined) return undefined;
  const { State, Message, Changed } = UpdateStatus;
  if (Message === "") return undefined; // only a failed task gives an update a message
  if (State === "rolling-back") return undefined;
  // A change that replaces no task, such as `weft service scale`, keeps the status of the update before it.
  const isOfEarlierChange = Date.parse(Changed) < Date.parse(Updated);
  return isOfEarlierChange ? undefined : `its update is ${State}: ${Message}`;
}

type CreateValues = ServiceValues &
  DetachOption & { readonly name?: string; readonly Mode?: "replicated" | "global" };

function createCommand(command: Command, context: CliContext): void {
  const { environment } = context;
  addDetachOption(command)
    .description("Create a service: containers that the cluster keeps running")
    .usage("[options] --name NAME [--image IMAGE] [--] [COMMAND [ARG…]]")
    .argument("[command...]", "Program and its arguments")
    .passThroughOptions()
    .option("--name <name>", "Name by which containers find the service");
  addFieldOptions(command, environment, "Options:", {
    Mode: choice("--mode <mode>", "Kind of service", ["replicated", "global"]),
  });
  addServiceOptions(command, environment)
    .addHelpText("after", examples)
    .action(async (args: readonly string[], given: CreateValues) => {
      const { name: Name, Mode = "replicated" } = given;
      if (Name === undefined) throw new UsageError("--name is missing: a service needs a name");
      if (Mode === "global" && given.Replicas !== undefined)
        throw new UsageError("conflicting options: --replicas has no effect with --mode global");
      await context.printCreated(
        await context.client.createService(changedSpec({ Name, Mode }, args, given)),
      );
      await waitForService(context, Name, given);
    });
}

const examples = `
Examples:
  weft service create --name web --replicas 3 --network app -p 8080:80 busybox httpd -f
  weft service create --name db --network name=app,alias=sql --image postgres:17
  weft service create --name edge --mode global -p published=80,target=80,mode=host --image nginx

A global service has one task on each node. A port with mode=host is open only on nodes with a task.
--hostname and --env can have {{.Service.Name}}, {{.Task.Slot}} and {{.Node.Hostname}}.`;

/** The columns of a list of services. */
export const serviceListing: Listing<Service> = {
  columns: [
    { name: "ID", header: "ID", value: ({ Id }, { whole }) => idText(Id, whole) },
    { name: "Name", header: "NAME", value: ({ Spec }) => Spec.Name },
    { name: "Mode", header: "MODE", value: ({ Spec }) => Spec.Mode },
    { name: "Replicas", header: "REPLICAS", value: ({ Running, Desired }) => `${Running}/${Desired}` },
    {
      name: "Command",
      header: "COMMAND",
      value: ({ Spec }) => [Spec.Image?.Name ?? [], Spec.Sandbox.Command.Args].flat().join(" "),
    },
    {
      name: "Ports",
      header: "PORTS",
      value: ({ Spec }) =>
        Spec.Ports.map(
          ({ Published, Target, Protocol, Mode }) =>
            `${Mode === "ingress" ? "*:" : ""}${Published}->${Target}/${Protocol}`,
        ).join(", "),
    },
    { name: "Update", header: "UPDATE", value: ({ UpdateStatus }) => UpdateStatus?.State ?? "" },
    { name: "Labels", header: "LABELS", value: ({ Spec }) => labelsText(Spec.Labels) },
  ],
  shown: ["ID", "Name", "Mode", "Replicas", "Command", "Ports", "Update"],
  id: ({ Id }, { whole }) => idText(Id, whole),
};

function listCommand(command: Command, context: CliContext): void {
  addListingOptions(command, "id, name, label or mode")
    .description("List the services")
    .action(async (options: ListingOptions) => {
      const render = listingRenderer(serviceListing, options);
      const services = await context.client.services({ filters: options.filter });
      await context.print(render(services, context.environment.now()));
    });
}

/** The columns of a list of tasks. */
export const taskListing: Listing<Task> = {
  columns: [
    { name: "ID", header: "ID", value: ({ Id }, { whole }) => idText(Id, whole) },
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    { name: "Node", header: "NODE", value: ({ Node }) => Node },
    { name: "DesiredState", header: "DESIRED STATE", value: ({ DesiredState }) => DesiredState },
    {
      name: "CurrentState",
      header: "CURRENT STATE",
      value: ({ State, Changed }, { now }) => `${State} ${durationText(now - Date.parse(Changed))} ago`,
    },
    { name: "Error", header: "MESSAGE", value: ({ Message }) => Message },
  ],
  shown: ["Name", "Node", "DesiredState", "CurrentState", "Error"],
  id: ({ Id }, { whole }) => idText(Id, whole),
};

function tasksCommand(command: Command, context: CliContext): void {
  command
    .description("List the tasks of services, also the last ones that have ended")
    .argument("<service...>", "Names or IDs")
    .option("--format <format>", "json, or a template such as 'table {{.Name}}\\t{{.Node}}'")
    .option("-q, --quiet", "Print only IDs")
    .option("--no-trunc", "Do not shorten values")
    .action(async (names: readonly string[], options: ListingOptions) => {
      const render = listingRenderer(taskListing, options);
      const tasks: Task[] = [];
      for (const name of names) tasks.push(...(await context.client.tasks(name)));
      await context.print(render(tasks, context.environment.now()));
      for (const name of names) await context.printWarnings((await context.client.service(name)).ClosedPorts);
    });
}

function inspectCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .description("Print details of services as JSON")
    .argument("<service...>", "Names or IDs")
    .action(async (names: readonly string[], { format }: { readonly format?: string }) => {
      await printObjects(context, names, format, (name) => context.client.service(name));
    });
}

function scaleCommand(command: Command, context: CliContext): void {
  addDetachOption(command)
    .description("Change the number of tasks of services")
    .argument("<service=count...>", "Such as web=5")
    .action(async (texts: readonly string[], options: DetachOption) => {
      const wrong = texts.find((text) => !/^[^=]+=\d+$/.test(text));
      if (wrong !== undefined)
        throw new UsageError(`invalid ${wrong}: it should be SERVICE=COUNT, with a count of 0 or more`);
      await context.forEach(texts, async (text) => {
        const [name, number] = splitAtEquals(text);
        const { Spec, Version } = await context.client.service(name);
        if (Spec.Mode === "global")
          throw new UsageError(`service ${name} has mode global: it has one task on each node`);
        await context.client.updateService(name, { ...Spec, Replicas: Number(number) }, { version: Version });
        await context.print(`${name}\n`);
      });
      for (const text of texts) await waitForService(context, splitAtEquals(text)[0], options);
    });
}

function updateCommand(command: Command, context: CliContext): void {
  const { environment } = context;
  addDetachOption(command)
    .description("Change a service, and then replace its tasks step by step")
    .usage("[options] SERVICE [--] [COMMAND [ARG…]]")
    .argument("<service>", "Name or ID")
    .argument("[command...]", "New program and its arguments")
    .passThroughOptions()
    .addHelpText(
      "after",
      "\nAn option that has a form with -rm adds to what the service has. Other options replace the value.",
    );
  addFieldOptions(addServiceOptions(command, environment), environment, "Removals:", removalOptions).action(
    async (name: string, words: readonly string[], given: ServiceValues & DetachOption) => {
      const [first] = words;
      if (first !== "--" && first?.startsWith("-"))
        throw new UsageError(`write the option ${first} before the service's name`);
      if (Object.keys(given).length + words.length === 0)
        throw new UsageError(`nothing to change: see \`${commandPath(command)} --help\``);
      const { Spec, Version } = await context.client.service(name);
      await context.client.updateService(
        name,
        changedSpec(Spec, words.slice(first === "--" ? 1 : 0), given),
        { version: Version },
      );
      await context.print(`${name}\n`);
      await waitForService(context, name, given);
    },
  );
}

function rollBackCommand(command: Command, context: CliContext): void {
  addDetachOption(command)
    .description("Undo the last change of a service")
    .argument("<service>", "Name or ID")
    .action(async (name: string, options: DetachOption) => {
      await context.client.rollBackService(name);
      await context.print(`${name}\n`);
      await waitForService(context, name, options);
    });
}

function logsCommand(command: Command, context: CliContext): void {
  command
    .description("Print the output of a service's tasks on all nodes")
    .argument("<service>", "Name or ID")
    .option("-f, --follow", "Continue with new output, also of new tasks");
  addLogOptions(command).action(
    async (name: string, { follow = false, tail = "all", timestamps, since }: LogsOptions) => {
      const lines = context.client.serviceLogs(name, {
        follow,
        since,
        tail: tail === "all" ? undefined : tail,
      });
      const terminals = context.environment.terminals();
      for await (const line of lines)
        await write(
          context.environment[line.Stream],
          taskOutputLine(line, { timestamps: timestamps === true, isTerminal: terminals[line.Stream] }),
        );
    },
  );
}

function removeCommand(command: Command, context: CliContext): void {
  command
    .description("Remove services and their tasks")
    .argument("<service...>", "Names or IDs")
    .action(async (names: readonly string[]) => {
      await context.forEach(names, async (name) => {
        await context.client.removeService(name);
        await context.print(`${name}\n`);
      });
    });
}
