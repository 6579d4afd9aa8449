import type { Command } from "commander";
import type { CliContext } from "../framework/context.ts";
import { addFieldOptions, type FieldsOf, givenFields } from "../framework/weft-command.ts";
import { multipleWritersOption, taskCommandOptions } from "../options/service-options.ts";
import { execInForeground } from "./exec.ts";

const { Env, User, WorkingDir, Entrypoint } = taskCommandOptions;
const runOptions = { Env, User, WorkingDir, Entrypoint, AllowMultipleWriters: multipleWritersOption };
type RunValues = FieldsOf<typeof runOptions> & { readonly tty: boolean };

export function serviceRunCommand(command: Command, context: CliContext): void {
  addFieldOptions(command, context.environment, "Options:", runOptions)
    .description("Run a one-off command with a service's settings")
    .usage("[options] SERVICE [COMMAND [ARG…]]")
    .argument("<service>", "Name or ID")
    .argument("[command...]", "Command and arguments (default: the service's command)")
    .option("-T, --no-tty", "Do not allocate a pseudo-TTY, even in a terminal")
    .option("--rm", "No effect: the task is always removed")
    .passThroughOptions()
    .action(async (name: string, args: readonly string[], given: RunValues) => {
      const { stdin, stdout } = context.environment.terminals();
      const request = {
        ...givenFields(runOptions, given),
        Env: given.Env?.slice(),
        Args: args.slice(args[0] === "--" ? 1 : 0),
        Tty: given.tty && stdin && stdout,
      };
      const { Task } = await context.client.runService(name, request);
      const channel = await context.client.taskStream(Task);
      await execInForeground(context, { Tty: request.Tty, OpenStdin: true }, (Size) =>
        channel.attach({ Start: true, Size }),
      ).finally(() => channel.close());
    });
}
