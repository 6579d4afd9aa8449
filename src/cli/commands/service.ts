import type { Command } from "commander";
import type {
  ChangeOptions,
  DataOptions,
  RestartOptions,
  Service,
  ServiceSpecInput,
} from "../../api/index.ts";
import { isGlobal, replicasText, serviceModes } from "../../api/status/index.ts";
import { isWeftError, messageOf } from "../../core/index.ts";
import { RemovedWriters } from "../deploy/stopping-writers.ts";
import {
  addWaitOptions,
  type PendingChange,
  type WaitOptions,
  waitForServices,
} from "../deploy/wait-for-services.ts";
import type { CliContext } from "../framework/context.ts";
import { addFieldOptions, commandPath, splitAtEquals, type WeftCommand } from "../framework/weft-command.ts";
import { ExitError, UsageError } from "../messages/failures.ts";
import { shorten } from "../messages/printable.ts";
import { addRegistryOptions, type RegistryOptions, registryAccess } from "../options/registry-options.ts";
import { changedSpec } from "../options/service-change.ts";
import {
  abandonDataOption,
  addChangeOptions,
  addServiceOptions,
  choice,
  multipleWritersOption,
  type ServiceValues,
  takeRoutesOption,
} from "../options/service-options.ts";
import {
  addListingOptions,
  idText,
  type Listing,
  type ListingOptions,
  labelsText,
  printListing,
  withFilter,
} from "../text/listing.ts";
import { problemLines } from "../text/problem-lines.ts";
import { serviceExecCommand } from "./exec.ts";
import { hostExecutable, imageAndCommand, withRootfsHint } from "./image-or-program.ts";
import { defineInspect } from "./inspect.ts";
import { scheduleText, triggerCommand } from "./scheduled-jobs.ts";
import { serviceRunCommand } from "./service-run.ts";
import { addTaskLogOptions, printTaskLogs, type TaskLogOptions } from "./task-logs.ts";
import { addTaskListOptions, imageText, portsText, taskListing } from "./tasks.ts";

export function serviceCommand(command: WeftCommand, context: CliContext): void {
  createCommand(command.command("create"), context);
  listCommand(command.command("ls").alias("list"), context);
  tasksCommand(command.command("ps"), context);
  defineInspect(command.command("inspect"), context, "service")
    .description("Show service details as JSON")
    .argument("<service...>", "Names or IDs");
  logsCommand(command.command("logs"), context);
  serviceExecCommand(command.command("exec"), context);
  serviceRunCommand(command.command("run"), context);
  triggerCommand(command.command("trigger"), context);
  scaleCommand(command.command("scale"), context);
  updateCommand(command.command("update"), context);
  restartCommand(command.command("restart"), context);
  rollBackCommand(command.command("rollback"), context);
  removeCommand(command.command("rm").alias("remove"), context);
}

type CreateValues = ServiceValues &
  RegistryOptions &
  ChangeOptions &
  WaitOptions & { readonly name?: string; readonly Mode?: Service["Spec"]["Mode"] };

function createCommand(command: Command, context: CliContext): void {
  const { environment } = context;
  addRegistryOptions(addWaitOptions(command), "service")
    .description("Create a service")
    .usage("[options] --name NAME IMAGE [COMMAND [ARG…]]")
    .argument("<command...>", "Image and optional command (omit the image with --rootfs)")
    .passThroughOptions()
    .option("--name <name>", "Service name, also used as its DNS name")
    .option(...abandonDataOption)
    .option(...takeRoutesOption);
  addFieldOptions(command, environment, "Options:", {
    Mode: choice("--mode <mode>", "Service mode", serviceModes),
  });
  addServiceOptions(command, environment)
    .addHelpText("after", examples)
    .action(async (args: readonly string[], given: CreateValues) => {
      const { name: Name, Mode = given.Schedule ? "replicated-job" : "replicated" } = given;
      if (Name === undefined) throw new UsageError("--name is required to create a service");
      if (isGlobal({ Mode }) && given.Replicas !== undefined)
        throw new UsageError(`conflicting options: --replicas has no effect with --mode ${Mode}`);
      const { Image, Args } = imageAndCommand(args, given.Rootfs);
      const spec = changedSpec({ Name, Mode }, Args, { ...given, ...(Image !== undefined && { Image }) });
      const explain = (problem: unknown) => withRootfsHint(problem, command, args, environment);
      // If the name matches no image in a registry or on this host, the user may have meant a host
      // executable.
      const isUnknown = async (image?: string) =>
        image !== undefined &&
        !image.includes("@") &&
        context.client.image(image).then(
          () => false,
          (error) => isWeftError(error, "IMAGE_NOT_FOUND"),
        );
      try {
        const shipped = Image === undefined ? spec : await shipImage(context, spec, given);
        const Registries = await registryAccess(context, [Image], given);
        const { Id, Version, Warnings, Notes, Placement } = await context.client.createService({
          ...shipped,
          Registries,
          AbandonData: given.abandonData,
          TakeRoutes: given.takeRoutes,
        });
        // With --detach, we won't see whether the pull fails, so suggest --rootfs now if the image is
        // unresolved.
        const created =
          given.detach && Image && Warnings.length > 0 ? await context.client.service(Id) : undefined;
        if (
          (await isUnknown(created?.Spec.Container.Command.Image)) &&
          hostExecutable(Image ?? "", environment)
        )
          Warnings.push(explain(`image ${Image} was not found`));
        await printPlacement(context, Name, Placement);
        await context.printCreated({ Id, Warnings, Notes });
        await waitForServices(context, [{ name: Name, version: Version }], given);
      } catch (cause) {
        if (!(cause instanceof ExitError) && !isWeftError(cause, "INVALID_NAME")) throw cause;
        const tasks = isWeftError(cause) ? [] : await context.client.tasks(Name).catch(() => []); // only for the hint
        const isAboutImage = isWeftError(cause)
          ? cause.details.image !== undefined
          : await isUnknown(tasks.find(({ State }) => State === "rejected")?.Image);
        throw new ExitError(1, isAboutImage ? explain(cause) : messageOf(cause), { cause });
      }
    });
}

/** Uploads and pins the service's image if only the local Docker or Podman has it. */
async function shipImage(
  context: CliContext,
  spec: ServiceSpecInput,
  options: RegistryOptions,
  previous?: string,
) {
  return (await import("../ship/ship-images.ts")).shipImage(context, spec, options, previous);
}

const examples = `
Examples:
  weft service create --name web --replicas 3 --network app -p 8080:80 nginx:1.27
  weft service create --name db --network name=app,alias=sql --secret password postgres:17
  weft service create --name edge --mode global -p published=80,target=80,mode=host nginx
  weft service create --name cleanup --schedule '30 3 * * *' myapp ./cleanup
  weft service create --name files -p 8081:80 --rootfs / busybox httpd -f

Global services run one task per node. mode=host publishes a port only on nodes running a task.
--hostname, --env and mounts support {{.Service.Name}}, {{.Task.Slot}} and {{.Node.Hostname}}.
Docker's --limit-memory, --limit-cpu, --limit-pids and --host are also accepted.`;

export const serviceListing: Listing<Service> = {
  columns: [
    { name: "ID", header: "ID", value: ({ Id }, { whole }) => idText(Id, whole) },
    { name: "Name", header: "NAME", value: ({ Spec }) => Spec.Name },
    { name: "Mode", header: "MODE", value: ({ Spec }) => Spec.Mode },
    { name: "Replicas", header: "REPLICAS", value: (service) => replicasText(service) },
    {
      name: "Command",
      header: "COMMAND",
      value: ({ Spec }, { whole }) => {
        const command = Spec.Container.Command.Args.join(" ");
        return `${imageText(Spec.Container.Command.Image ?? "", whole)} ${whole ? command : shorten(command, 30)}`.trim();
      },
    },
    {
      name: "Image",
      header: "IMAGE",
      value: ({ Spec }, { whole }) => imageText(Spec.Container.Command.Image ?? "", whole),
    },
    {
      name: "Networks",
      header: "NETWORKS",
      value: ({ Spec: { Container } }) =>
        Container.NetworkMode || Container.Networks.map(({ Network }) => Network).join(","),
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
    .description("List services")
    .action((options: ListingOptions) =>
      printListing(context, serviceListing, options, context.client.services),
    );
}

function tasksCommand(command: Command, context: CliContext): void {
  addTaskListOptions(command)
    .description("List service tasks, including recently stopped ones")
    .argument("<service...>", "Names or IDs")
    .action(async (names: readonly string[], options: ListingOptions) => {
      const filters = withFilter(options, "service", names);
      const { client } = context;
      const printTasks = () =>
        printListing(context, taskListing, options, () => client.clusterTasks({ filters }));
      if (options.format !== undefined || options.quiet) return printTasks();
      const details = Promise.all([
        client.problems(),
        Promise.all(names.map((name) => client.service(name))),
      ]);
      details.catch(() => {}); // awaited below, unless the listing fails first
      await printTasks();
      const [problems, services] = await details;
      const now = context.environment.now();
      for (const service of services) await context.print(scheduleText(service, now));
      const own = problems.filter(({ Services }) =>
        services.some(({ Spec }) => Services.includes(Spec.Name)),
      );
      await context.printErrorLines(problemLines(own, [], now).map(({ text }) => text));
    });
}

/** Uses stderr, because scripts read the service's ID or name from stdout. */
async function printPlacement(
  context: CliContext,
  name: string,
  placement: string | undefined,
): Promise<void> {
  if (placement !== undefined) await context.printError(`service ${name} will run ${placement}`);
}

type ScaleOptions = WaitOptions & DataOptions & { readonly allowMultipleWriters?: boolean };

function scaleCommand(command: Command, context: CliContext): void {
  addWaitOptions(command)
    .description("Scale one or more services")
    .argument("<service=count...>", "Service and replica count, such as web=5")
    .option(multipleWritersOption.flags, multipleWritersOption.help)
    .option(...abandonDataOption)
    .action(async (args: readonly string[], options: ScaleOptions) => {
      const invalid = args.find((text) => !/^[^=]+=\d+$/.test(text));
      if (invalid !== undefined)
        throw new UsageError(
          `invalid argument ${invalid}: expected SERVICE=COUNT, with a count of 0 or more`,
        );
      const changes: PendingChange[] = [];
      await context.forEach(args, async (text) => {
        const [name, number] = splitAtEquals(text);
        const { Spec, Version } = await context.client.service(name);
        if (isGlobal(Spec))
          throw new UsageError(`cannot scale service ${name}: global services run one task per node`);
        const scaled = await context.client.updateService(
          name,
          {
            ...Spec,
            Replicas: Number(number),
            AllowMultipleWriters: options.allowMultipleWriters ?? Spec.AllowMultipleWriters,
            AbandonData: options.abandonData,
          },
          { version: Version },
        );
        changes.push({ name, version: scaled.Version });
        await context.printWarnings(scaled.Warnings);
        await context.print(`${name}\n`);
      });
      await waitForServices(context, changes, options);
    });
}

type UpdateValues = ServiceValues &
  RegistryOptions &
  ChangeOptions &
  WaitOptions & { readonly rollback?: boolean };

function updateCommand(command: WeftCommand, context: CliContext): void {
  addRegistryOptions(addWaitOptions(command.passThroughAfterName()), "service")
    .description("Apply a rolling update to a service")
    .usage("[options] SERVICE [--] [COMMAND [ARG…]]")
    .argument("<service>", "Name or ID")
    .argument("[command...]", "New command and arguments")
    .option("--rollback", "Roll back the last update (same as weft service rollback)")
    .option(...abandonDataOption)
    .option(...takeRoutesOption)
    .addHelpText("after", updateHelp);
  addChangeOptions(command, context.environment).action(
    async (name: string, args: readonly string[], given: UpdateValues) => {
      const { detach: _, quiet: __, resolveImage: ___, ...requested } = given;
      const { abandonData, takeRoutes, rollback = false, ...changes } = requested;
      const hasChanges = Object.keys(changes).length + args.length > 0;
      if (rollback && hasChanges)
        throw new UsageError("conflicting options: --rollback cannot be combined with other changes");
      if (!rollback && !hasChanges)
        throw new UsageError(`no changes specified. See \`${commandPath(command)} --help\``);
      if (rollback) return rollBack(context, name, given);
      const { Spec, Version } = await context.client.service(name);
      const { Image } = Spec.Container.Command;
      const changed = changedSpec(Spec, args, changes);
      const spec = given.Image === undefined ? changed : await shipImage(context, changed, given, Image);
      // Don't trust an image name from a remote daemon. A malicious daemon could name any registry and
      // receive the user's credentials for that registry.
      const isTrusted = !context.isRemote || given.Image !== undefined || given.withRegistryAuth === true;
      const Registries = await registryAccess(
        context,
        isTrusted ? [spec.Container?.Command?.Image] : [],
        given,
      );
      const {
        Warnings,
        Notes,
        Placement,
        Version: version,
      } = await context.client.updateService(
        name,
        { ...spec, Registries, AbandonData: abandonData, TakeRoutes: takeRoutes },
        { version: Version },
      );
      await printPlacement(context, name, Placement);
      await context.printWarnings(Warnings);
      await context.printNotes(Notes);
      const isSameImage =
        given.Image !== undefined && given.Image === Image && spec.Container?.Command?.Image === Image;
      if (isSameImage && spec.ForceUpdate === Spec.ForceUpdate)
        await context.printWarnings([
          `service ${name} already uses image ${Image}. If the nodes have a newer image with this name, use --force to redeploy`,
        ]);
      await context.print(`${name}\n`);
      await waitForServices(context, [{ name, version }], given);
    },
  );
}

const updateHelp = `
Options with an -rm counterpart add to the existing values, as do --cap-add and --cap-drop.
Docker's -add forms, such as --env-add, are aliases. All other options replace the current value.
To turn off a boolean option, set it to false, as in --init=false.`;

function restartCommand(command: Command, context: CliContext): void {
  addWaitOptions(command)
    .description("Perform a rolling restart, or run a job again")
    .argument("<service...>", "Names or IDs")
    .option(...abandonDataOption)
    .option("--free-disk", "Stop the tasks on full disks first, to delete what they wrote outside of volumes")
    .action(async (names: readonly string[], options: WaitOptions & RestartOptions) => {
      const changes: PendingChange[] = [];
      await context.changeEach(names, async (name) => {
        const { Version: version, Run: run } = await context.client.restartService(name, {
          abandonData: options.abandonData,
          freeDisk: options.freeDisk,
        });
        changes.push({ name, version, run });
      });
      await waitForServices(context, changes, options);
    });
}

function rollBackCommand(command: Command, context: CliContext): void {
  addWaitOptions(command)
    .description("Roll back a service to its previous configuration")
    .argument("<service>", "Name or ID")
    .option(...abandonDataOption)
    .option(...takeRoutesOption)
    .action((name: string, options: WaitOptions & ChangeOptions) => rollBack(context, name, options));
}

async function rollBack(
  context: CliContext,
  name: string,
  options: WaitOptions & ChangeOptions,
): Promise<void> {
  const {
    Id,
    Version: version,
    Warnings,
    Notes,
  } = await context.client.rollbackService(name, {
    abandonData: options.abandonData,
    takeRoutes: options.takeRoutes,
  });
  await context.printWarnings(Warnings);
  await context.printNotes(Notes);
  await context.print(`${name}\n`);
  // Undoing a rename changes the name.
  await waitForServices(context, [{ name: Id, version }], options);
}

function logsCommand(command: Command, context: CliContext): void {
  addTaskLogOptions(command)
    .description("Show service logs from all nodes")
    .argument("<service>", "Name or ID of a service or task")
    .action((name: string, options: TaskLogOptions) => printTaskLogs(context, [name], options));
}

function removeCommand(command: Command, context: CliContext): void {
  addWaitOptions(command)
    .description("Remove services, and wait for their tasks with writable storage to exit")
    .argument("<service...>", "Names or IDs")
    .action((names: readonly string[], options: WaitOptions) =>
      context.changeEach(names, async (name) => {
        const writers = new RemovedWriters(context, { service: [name] }, options);
        await writers.during(() => context.client.removeService(name));
        writers.assertNoneKilled();
      }),
    );
}
