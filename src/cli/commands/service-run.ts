import type { Command } from "commander";
import { type CliContext, write } from "../context.ts";
import { ExitError } from "../failures.ts";
import { taskCommandOptions } from "../options/service-options.ts";
import { addFieldOptions, type FieldsOf, givenFields } from "../weft-command.ts";

const { Env, User, WorkingDir, Entrypoint } = taskCommandOptions;
const runOptions = { Env, User, WorkingDir, Entrypoint };

/** Needs no signal handlers, because the manager stops the command when the connection closes. */
export function serviceRunCommand(command: Command, context: CliContext): void {
  addFieldOptions(command, context.environment, "Options:", runOptions)
    .description("Run a one-off command with a service's settings")
    .usage("[options] SERVICE [COMMAND [ARG…]]")
    .argument("<service>", "Name or ID")
    .argument("[command...]", "Command and arguments (default: the service's command)")
    .passThroughOptions()
    .action(async (name: string, args: readonly string[], given: FieldsOf<typeof runOptions>) => {
      const request = {
        ...givenFields(runOptions, given),
        Env: given.Env?.slice(),
        Args: args.slice(args[0] === "--" ? 1 : 0),
      };
      let exitCode: number | undefined;
      let isGarbled = false;
      for await (const event of context.client.runService(name, request)) {
        if (event.Kind === "output") await write(context.environment[event.Stream], event.Text);
        if (event.Kind === "output" && event.Stream === "stdout") isGarbled ||= event.Text.includes("\ufffd");
        if (event.Kind === "failed") throw new Error(event.Message);
        if (event.Kind === "exited") exitCode = event.ExitCode;
      }
      if (exitCode === undefined) throw new Error("the daemon stopped before the command exited");
      if (exitCode !== 0) throw new ExitError(exitCode);
      // Logs hold only text, and a damaged backup must not look like a good one.
      if (isGarbled && !context.environment.terminals().stdout)
        throw new Error(
          "the command succeeded, but its output looks binary and may have been altered. Use weft service exec for binary output",
        );
    });
}
