import { delimiter } from "node:path";
import type { Command } from "commander";
import { isWeftError, WeftError } from "../../core/index.ts";
import type { CliContext, CliEnvironment } from "../context.ts";
import { UsageError } from "../failures.ts";
import { runInForeground } from "../foreground/attach.ts";
import {
  addCommandOptions,
  addSandboxOptions,
  type CommandValues,
  commandFields,
  type SandboxValues,
  sandboxRequest,
} from "../options/sandbox-options.ts";
import { markPlannable } from "../weft-command.ts";

type RunOptions = SandboxValues & CommandValues & { readonly detach?: boolean; readonly detachKeys?: string };

/** `weft run`. */
export function runCommand(command: Command, context: CliContext): void {
  const { environment } = context;
  markPlannable(command)
    .usage("[options] COMMAND [ARG…]")
    .argument("<command...>", "Program and its arguments")
    .passThroughOptions()
    .option("-d, --detach", "Run in the background and print the sandbox ID")
    .option("--detach-keys <keys>", "Keys that detach (default: ctrl-p,ctrl-q)");
  addSandboxOptions(command, environment);
  addCommandOptions(command, environment)
    .addHelpText("after", examples)
    .action(async (args: readonly string[], options: RunOptions) => {
      if (options.AutoRemove === true && (options.RestartPolicy?.Name ?? "no") !== "no")
        throw new UsageError("conflicting options: cannot specify both --restart and --rm");
      const request = { ...sandboxRequest(options), Command: commandFields(args, options, environment) };
      try {
        if (options.detach === true || context.isPlanning)
          await context.printCreated(await context.client.createSandbox(request, { start: true }));
        else await runInForeground(context, request, options.detachKeys);
      } catch (error) {
        if (options.Rootfs !== undefined || !isWeftError(error, "COMMAND_NOT_FOUND")) throw error;
        throw await withAdvice(error, args[0] ?? "", environment);
      }
    });
}

const examples = `
Examples:
  weft run -it sh                                           a shell on the network "bridge"
  weft run -d --name web --network front -p 8080:80 busybox httpd -f
  weft run --network name=front,alias=api,ip=10.7.0.9 --network back ./server --port 80
  weft run --rm --rootfs ./alpine -it /bin/sh

--network also takes host, none and container:SANDBOX.

The exit status is the command's, or 125 if weft failed, 126 if the command cannot be
executed, 127 if it was not found.`;

const noImages =
  "weft run starts programs of this host; run an image by Docker or Podman, or by weft service create --image";

/**
 * Adds advice to the error for a program that the sandbox did not find. It may be an image. Or it is on the user's PATH, which a sandbox
 * does not inherit.
 */
async function withAdvice(error: WeftError, program: string, { env }: CliEnvironment): Promise<WeftError> {
  if (/^[./]/.test(program)) return error;
  const { findExecutable } = await import("../../runtime/index.ts"); // other commands start sooner without it
  const path = program.includes("/") ? undefined : findExecutable(program, (env.PATH ?? "").split(delimiter));
  if (path === undefined)
    return new WeftError("COMMAND_NOT_FOUND", `${error.message}: ${noImages}`, { cause: error });
  // A sandbox has its own /tmp and /run.
  const advice = /^\/(tmp|run)\//.test(path)
    ? `the sandbox does not see your ${path}: mount it with -v ${path}:/usr/bin/${program}`
    : `it is on your PATH, but not on the sandbox's: run ${path}, or add -e PATH`;
  return new WeftError("COMMAND_NOT_FOUND", `${error.message}: ${advice}`, { cause: error });
}
