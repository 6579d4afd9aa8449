import type { Command } from "commander";
import type { Service } from "../../api/index.ts";
import type { CliContext } from "../context.ts";
import { write } from "../context.ts";
import { UsageError } from "../failures.ts";
import { changedSpec } from "../options/service-change.ts";
import {
  addChangeOptions,
  addServiceOptions,
  choice,
  type ServiceValues,
} from "../options/service-options.ts";
import {
  addListingOptions,
  idText,
  type Listing,
  type ListingOptions,
  labelsText,
  listingRenderer,
  withFilter,
} from "../text/listing.ts";
import { shorten } from "../text/printable.ts";
import { taskOutputLine } from "../text/task-output.ts";
import { addFormatOption } from "../text/template.ts";
import { addFieldOptions, commandPath, splitAtEquals, type WeftCommand } from "../weft-command.ts";
import { printObjects } from "./inspect.ts";
import { addLogOptions, type LogsOptions } from "./logs.ts";
import { addTaskListOptions, imageText, portsText, taskListing } from "./tasks.ts";
import { addWaitOptions, type WaitOptions, waitForServices } from "./wait-for-services.ts";

/** `weft service …`. */
export function serviceCommand(command: WeftCommand, context: CliContext): void {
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

type CreateValues = ServiceValues &
  WaitOptions & { readonly name?: string; readonly Mode?: "replicated" | "global" };

function createCommand(command: Command, context: CliContext): void {
  const { environment } = context;
  addWaitOptions(command)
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
      await waitForServices(context, [Name], given);
    });
}

const examples = `
Examples:
  weft service create --name web --replicas 3 --network app -p 8080:80 busybox httpd -f
  weft service create --name db --network name=app,alias=sql --image postgres:17
  weft service create --name edge --mode global -p published=80,target=80,mode=host --image nginx

A global service has one task on each node. A port with mode=host is open only on nodes with a task.
--hostname and --env can have {{.Service.Name}}, {{.Task.Slot}} and {{.Node.Hostname}}.
Docker's --limit-memory, --limit-cpu, --limit-pids and --host work too.`;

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
      value: ({ Spec }, { whole }) => {
        const command = Spec.Sandbox.Command.Args.join(" ");
        return `${imageText(Spec.Image?.Name ?? "", whole)} ${whole ? command : shorten(command, 30)}`.trim();
      },
    },
    {
      name: "Image",
      header: "IMAGE",
      value: ({ Spec }, { whole }) => imageText(Spec.Image?.Name ?? "", whole),
    },
    {
      name: "Networks",
      header: "NETWORKS",
      value: ({ Spec: { Sandbox } }) =>
        Sandbox.NetworkMode || Sandbox.Networks.map(({ Network }) => Network).join(","),
    },
    { name: "Ports", header: "PORTS", value: ({ Spec }) => portsText(Spec.Ports) },
    { name: "Update", header: "UPDATE", value: ({ UpdateStatus }) => UpdateStatus?.State ?? "" },
    { name: "Labels", header: "LABELS", value: ({ Spec }) => labelsText(Spec.Labels) },
  ],
  shown: ["ID", "Name", "Mode", "Replicas", "Command", "Networks", "Ports", "Update"],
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

function tasksCommand(command: Command, context: CliContext): void {
  addTaskListOptions(command)
    .description("List the tasks of services, also the last ones that have ended")
    .argument("<service...>", "Names or IDs")
    .action(async (names: readonly string[], options: ListingOptions) => {
      const render = listingRenderer(taskListing, options);
      const filters = withFilter(options, "service", names);
      await context.print(render(await context.client.clusterTasks({ filters }), context.environment.now()));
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
  addWaitOptions(command)
    .description("Change the number of tasks of services")
    .argument("<service=count...>", "Such as web=5")
    .action(async (texts: readonly string[], options: WaitOptions) => {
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
      await waitForServices(
        context,
        texts.map((text) => splitAtEquals(text)[0]),
        options,
      );
    });
}

type UpdateValues = ServiceValues & WaitOptions & { readonly rollback?: boolean };

function updateCommand(command: WeftCommand, context: CliContext): void {
  addWaitOptions(command.passThroughAfterName())
    .description("Change a service, and then replace its tasks step by step")
    .usage("[options] SERVICE [--] [COMMAND [ARG…]]")
    .argument("<service>", "Name or ID")
    .argument("[command...]", "New program and its arguments")
    .option("--rollback", "Undo the last change, as weft service rollback does")
    .addHelpText("after", updateHelp);
  addChangeOptions(command, context.environment).action(
    async (name: string, args: readonly string[], given: UpdateValues) => {
      const { detach: _, quiet: __, rollback = false, ...changes } = given;
      const hasChanges = Object.keys(changes).length + args.length > 0;
      if (rollback && hasChanges)
        throw new UsageError("conflicting options: --rollback cannot be combined with other changes");
      if (!rollback && !hasChanges)
        throw new UsageError(`nothing to change: see \`${commandPath(command)} --help\``);
      if (rollback) await context.client.rollBackService(name);
      else {
        const { Spec, Version } = await context.client.service(name);
        const spec = changedSpec(Spec, args, changes);
        const { Warnings } = await context.client.updateService(name, spec, { version: Version });
        await context.printWarnings(Warnings);
      }
      await context.print(`${name}\n`);
      await waitForServices(context, [name], given);
    },
  );
}

const updateHelp = `
An option that has a form with -rm adds to what the service has, as --cap-add and --cap-drop do.
Docker's forms with -add, such as --env-add, mean the same. Other options replace the value.
A switch is turned off as in --init=false.`;

function rollBackCommand(command: Command, context: CliContext): void {
  addWaitOptions(command)
    .description("Undo the last change of a service")
    .argument("<service>", "Name or ID")
    .action(async (name: string, options: WaitOptions) => {
      await context.client.rollBackService(name);
      await context.print(`${name}\n`);
      await waitForServices(context, [name], options);
    });
}

function logsCommand(command: Command, context: CliContext): void {
  command
    .description("Print the output of a service's tasks on all nodes")
    .argument("<service>", "Name or ID of a service, or of one task")
    .option("-f, --follow", "Continue with new output, also of new tasks")
    .option("--raw", "Do not begin each line with its task's name");
  addLogOptions(command).action(
    async (
      name: string,
      { follow = false, tail = "all", timestamps, since, raw }: LogsOptions & { readonly raw?: boolean },
    ) => {
      const lines = context.client.serviceLogs(name, {
        follow,
        since,
        tail: tail === "all" ? undefined : tail,
      });
      const terminals = context.environment.terminals();
      for await (const line of lines)
        await write(
          context.environment[line.Stream],
          taskOutputLine(line, {
            timestamps: timestamps === true,
            isRaw: raw === true,
            isTerminal: terminals[line.Stream],
          }),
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
