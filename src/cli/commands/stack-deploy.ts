// The stack commands that read Compose files or start a deploy.

import { type Command, Option } from "commander";
import type { WeftClient } from "../../api/client/index.ts";
import type {
  ChangeOptions,
  Dependency,
  ServiceSpecInput,
  StackChange,
  StackSpecInput,
} from "../../api/index.ts";
import { isWeftError } from "../../core/index.ts";
import type { ComposeResult, ProjectOptions } from "../compose/index.ts";
import { authorOf, commitOf } from "../deploy/deploy-source.ts";
import { withDiscoverySocket } from "../deploy/discovery-socket.ts";
import { printPlan } from "../deploy/print-plan.ts";
import { withReplicaCounts } from "../deploy/replica-counts.ts";
import { addWaitOptions, type WaitOptions } from "../deploy/wait-for-services.ts";
import { submitAndWatch } from "../deploy/watch-deploy.ts";
import type { CliContext } from "../framework/context.ts";
import { collect, integer } from "../framework/weft-command.ts";
import { ExitError, UsageError } from "../messages/failures.ts";
import { addRegistryOptions, registryAccess } from "../options/registry-options.ts";
import { abandonDataOption, takeRoutesOption } from "../options/service-options.ts";
import type { ShipOptions } from "../ship/ship-images.ts";
import { failWithLocations } from "../text/locations.ts";
import { checkExternalVolumes } from "./external-volumes.ts";

interface DeployOptions extends ProjectOptions, ShipOptions, WaitOptions, ChangeOptions {
  readonly prune?: boolean;
  readonly discoverySocket?: boolean;
}

export function deployCommand(command: Command, context: CliContext): void {
  addWaitOptions(addRegistryOptions(addProjectOptions(command), "stack"))
    .description("Deploy or update services, networks, secrets and configs from Compose files")
    .argument(...stackArgument)
    .option("--dry-run", "Show what would be created, changed, restarted and removed")
    .option("--build", "Build the images of services with a build key (default)")
    .option("--no-build", "Pull images instead of building them")
    .option("--prune", "Remove services and policies that are no longer in the Compose files")
    .option(...abandonDataOption)
    .option(...takeRoutesOption)
    .option(
      "--discovery-socket",
      "Replace Docker socket mounts with weft's read-only socket, and run those services on managers",
    )
    .action(async (given: string | undefined, options: DeployOptions) => {
      const file = await translate(context, given, options);
      const { name, spec, builds, dependencies, locations } = file;
      if (!name)
        throw new UsageError(
          "the stack has no name. Run weft stack deploy NAME, or add a top-level name to the Compose file",
        );
      // The first response tells which warnings matter. If there is none, any of them may explain the failure.
      let hasWarned = false;
      const warnAboutFile = async (changes?: readonly StackChange[]) => {
        if (!hasWarned) await context.printWarnings(changes ? file.warningsAbout(changes) : file.warnings);
        hasWarned = true;
      };
      const warnAndRethrow = (error: unknown) => warnAboutFile().then(() => Promise.reject(error));
      if (options.dryRun) await warnAboutFile();
      spec.Services = await withDiscoverySocket(context, spec.Services, options.discoverySocket === true);
      await checkExternalVolumes(context, spec.Services);
      let Registries: StackSpecInput["Registries"];
      const requestFor = async (Services: ServiceSpecInput[]) => {
        const images = Services.map(({ Container }) => Container?.Command?.Image);
        Registries ??= await registryAccess(context, images, options);
        const { prune: Prune, abandonData: AbandonData, takeRoutes: TakeRoutes } = options;
        return {
          ...spec,
          Services,
          Dependencies: [...dependencies],
          Registries,
          Prune,
          AbandonData,
          TakeRoutes,
        };
      };
      const send = (client: WeftClient, body: StackSpecInput) =>
        client
          .deployStack(name, body)
          .then((changes) => warnAboutFile(changes).then(() => changes), warnAndRethrow)
          .catch(async (error: unknown) => {
            if (options.dryRun) await printPlan(context, planIn(error), options, locations);
            return failWithLocations(context, locations, error);
          });
      // Uploads can take minutes, so find any problems first.
      const beforeUpload = async (services: ServiceSpecInput[]) =>
        send(context.client, { ...(await requestFor(services)), DryRun: true });
      const Git = commitOf(file.dir, context.environment); // before a build writes any file
      const { shipImages } = await import("../ship/ship-images.ts");
      const ordered = dependenciesFirst(spec.Services, dependencies);
      const counts = await withReplicaCounts(context, name, ordered, options.dryRun ? "would" : "will");
      const source = { Author: authorOf(context.environment), Git: await Git };
      const request = await requestFor(
        await shipImages(context, counts.services, builds, { ...options, beforeUpload }).catch(
          warnAndRethrow,
        ),
      );
      const submit = async (client: WeftClient) => {
        const plan = await send(client, { ...request, ...source, DryRun: options.dryRun });
        await context.print(counts.text);
        await printPlan(context, plan, options, locations);
        return plan;
      };
      await (options.dryRun ? submit(context.client) : submitAndWatch(context, name, submit, options));
    });
}

/** Sorts services so that each comes after its dependencies, whose images its Dockerfile may build on. */
function dependenciesFirst(
  services: readonly ServiceSpecInput[],
  dependencies: readonly Dependency[],
): readonly ServiceSpecInput[] {
  const sorted = new Set<ServiceSpecInput>();
  const byName = new Map(services.map((spec) => [spec.Name, spec]));
  const needs = Map.groupBy(dependencies, ({ Service }) => Service);
  const visit = (spec: ServiceSpecInput | undefined) => {
    if (spec === undefined || sorted.has(spec)) return;
    for (const { On } of needs.get(spec.Name) ?? []) visit(byName.get(On));
    sorted.add(spec);
  };
  for (const spec of services) visit(spec);
  return [...sorted];
}

interface RollbackOptions extends WaitOptions, ChangeOptions, Pick<DeployOptions, "dryRun"> {
  readonly to?: number;
}

export function rollbackCommand(command: Command, context: CliContext): void {
  addWaitOptions(command)
    .description("Return a stack to an earlier deploy (jobs and data are not rolled back)")
    .argument("<stack>", "Name")
    .option(
      "--to <number>",
      "The deploy to return to, from weft stack history (default: undo the last one)",
      integer,
    )
    .option("--dry-run", "Show what would be created, changed, restarted and removed")
    .option(...abandonDataOption)
    .option(...takeRoutesOption)
    .action(async (name: string, options: RollbackOptions) => {
      const { to: To, dryRun: DryRun, abandonData: AbandonData, takeRoutes: TakeRoutes } = options;
      const submit = async (client: WeftClient) => {
        const plan = await client.rollbackStack(name, {
          To,
          DryRun,
          AbandonData,
          TakeRoutes,
          Author: authorOf(context.environment),
        });
        await printPlan(context, plan, { ...options, isRollback: true });
        await context.print(`${rollbackSummary(name, plan)}\n`);
        return plan;
      };
      await (DryRun ? submit(context.client) : submitAndWatch(context, name, submit, options));
    });
}

function rollbackSummary(stack: string, plan: readonly StackChange[]): string {
  if (plan.some(({ Action }) => Action !== "unchanged"))
    return "Data is not rolled back: volumes and databases keep their current contents";
  return `Nothing to roll back: apart from any jobs, the stack already matches that deploy. For earlier ones, see weft stack history ${stack}`;
}

/** Returns the changes that a rejected dry run would otherwise have made. */
function planIn(error: unknown): readonly StackChange[] {
  // The client doesn't validate successful responses either.
  return isWeftError(error) && Array.isArray(error.details.plan) ? error.details.plan : [];
}

export function configCommand(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description("Validate Compose files and print the merged, interpolated result")
    .argument(...stackArgument)
    .action(async (name: string | undefined, options: ProjectOptions) => {
      const { warnings, text } = await translate(context, name, options);
      await context.printWarnings(warnings);
      await context.print(text());
    });
}

const stackArgument = [
  "[stack]",
  "Stack name, used as a prefix for service names (default: $COMPOSE_PROJECT_NAME or the file's name key)",
] as const;

function addProjectOptions(command: Command): Command {
  const file = new Option("-f, --file <file>", "Same as --compose-file").argParser(collect);
  file.attributeName = () => "composeFile"; // one list, so that -c and -f keep their order
  return command
    .option(
      "-c, --compose-file <file>",
      "Compose file, or - for stdin; later files override earlier ones (default: $COMPOSE_FILE or compose.yaml)",
      collect,
    )
    .addOption(file)
    .option(
      "--env-file <file>",
      "Environment file (default: $COMPOSE_ENV_FILES, or .env next to the first Compose file)",
      collect,
    )
    .option("--profile <name>", "Enable a Compose profile", collect);
}

/** Reads Compose files. If there are errors, prints them with all warnings and throws ExitError(1). */
async function translate(
  context: CliContext,
  stack: string | undefined,
  options: ProjectOptions,
): Promise<ComposeResult> {
  const { readComposeFiles } = await import("../compose/index.ts"); // lazy, to keep the YAML parser out of CLI startup
  const translation = await readComposeFiles(stack, options, context.environment);
  if (translation.errors.length === 0) return translation;
  await context.printWarnings(translation.warnings);
  for (const error of translation.errors) await context.printError(error);
  await context.printErrorLines(translation.missing);
  throw new ExitError(1);
}
