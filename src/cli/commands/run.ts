import { type Command, Option } from "commander";
import { isWeftError, multipleWritersLabel, WeftError } from "../../core/index.ts";
import { runInForeground } from "../foreground/attach.ts";
import type { CliContext, CliEnvironment } from "../framework/context.ts";
import { addFieldOptions, type FieldsOf, markPlannable } from "../framework/weft-command.ts";
import { ExitError, UsageError } from "../messages/failures.ts";
import {
  addCommandOptions,
  addContainerOptions,
  type CommandValues,
  type ContainerValues,
  commandFields,
  containerRequest,
} from "../options/container-options.ts";
import { healthFields, healthOptions } from "../options/health-options.ts";
import { multipleWritersOption } from "../options/service-options.ts";
import { pull } from "./image.ts";
import { hostExecutable, imageAndCommand, withRootfsHint } from "./image-or-program.ts";

type RunOptions = ContainerValues &
  CommandValues &
  FieldsOf<typeof healthOptions> & {
    readonly allowMultipleWriters?: boolean;
    readonly detach?: boolean;
    readonly detachKeys?: string;
    readonly pull?: "missing" | "always" | "never";
    readonly quiet?: boolean;
  };

export function runCommand(command: Command, context: CliContext): void {
  command
    .option("-d, --detach", "Run in the background and print the container ID")
    .option("--detach-keys <keys>", "Key sequence for detaching (default: ctrl-p,ctrl-q)")
    .addHelpText("after", examples);
  defineCreation(command, context, { start: true });
}

export function createCommand(command: Command, context: CliContext): void {
  defineCreation(command, context, { start: false });
}

/** Adds the arguments, options and action that `run` and `create` share. */
function defineCreation(command: Command, context: CliContext, { start }: { readonly start: boolean }): void {
  const { environment } = context;
  const when = new Option("--pull <when>", "When to pull the image (default: missing)");
  markPlannable(command)
    .usage("[options] IMAGE [COMMAND [ARG…]]")
    .argument("<command...>", "Image and optional command (omit the image with --rootfs)")
    .passThroughOptions()
    .addOption(when.choices(["missing", "always", "never"]))
    .option("-q, --quiet", "Suppress pull progress output")
    .option(multipleWritersOption.flags, multipleWritersOption.help);
  addContainerOptions(command, environment);
  addCommandOptions(command, environment);
  addFieldOptions(command, environment, "Health:", healthOptions).action(
    async (args: readonly string[], options: RunOptions) => {
      if (options.AutoRemove === true && (options.RestartPolicy?.Name ?? "no") !== "no")
        throw new UsageError("conflicting options: cannot specify both --restart and --rm");
      const { Image, Args } = imageAndCommand(args, options.Rootfs);
      const request = {
        ...containerRequest(options),
        ...(options.allowMultipleWriters && {
          Labels: { ...options.Labels, [multipleWritersLabel]: "true" },
        }),
        Health: healthFields(undefined, options),
        Command: { Image, ...commandFields(Args, options, environment) },
      };
      if (Image !== undefined && options.pull !== "never" && !context.isPlanning)
        await pull(context, Image, { IfMissing: options.pull !== "always", quiet: options.quiet }).catch(
          (cause: unknown) => {
            if (isWeftError(cause) && cause.code.startsWith("DAEMON_")) throw cause;
            throw new ExitError(start ? 125 : 1, withRootfsHint(cause, command, args, environment), {
              cause,
            });
          },
        );
      try {
        if (!start || options.detach === true || context.isPlanning)
          await context.printCreated(await context.client.createContainer(request, { start }));
        else await runInForeground(context, request, options.detachKeys);
      } catch (error) {
        if (options.Rootfs !== "/" || !isWeftError(error, "COMMAND_NOT_FOUND")) throw error;
        throw withPathHint(error, Args[0] ?? "", environment);
      }
    },
  );
}

const examples = `
Examples:
  weft run -d --name web --network front -p 8080:80 nginx:1.27
  weft run --rm -it -v data:/data alpine sh
  weft run --rootfs / -it sh                    # shell in a private copy of the host filesystem
  weft run --rootfs / --network name=front,alias=api,ip=10.7.0.9 ./server --port 80

--network also accepts host, none and container:CONTAINER.

Exits with the container's exit code, or 125 if weft fails, 126 if the command cannot be
executed, or 127 if it is not found.`;

/** Adds a hint if the missing executable is on the user's PATH, which containers don't inherit. */
function withPathHint(error: WeftError, program: string, environment: CliEnvironment): WeftError {
  const path = program.includes("/") ? undefined : hostExecutable(program, environment);
  if (path === undefined) return error;
  // Containers have their own /tmp and /run.
  const hint = /^\/(tmp|run)\//.test(path)
    ? `${path} is not visible inside the container. Mount it with -v ${path}:/usr/bin/${program}`
    : `The container does not inherit your PATH. Use the full path ${path}, or add -e PATH`;
  return new WeftError("COMMAND_NOT_FOUND", `${error.message}. ${hint}`, { cause: error });
}
