import type { Command } from "commander";
import type { CliContext } from "../context.ts";
import { attach } from "../foreground/attach.ts";

interface AttachCommandOptions {
  /** False for `--no-stdin`. */
  readonly stdin: boolean;
  readonly detachKeys?: string;
}

export function attachCommand(command: Command, context: CliContext): void {
  command
    .argument("<container>", "Name or ID")
    .option("--no-stdin", "Do not forward standard input")
    .option("--detach-keys <keys>", "Keys that detach (default: ctrl-p,ctrl-q)")
    .addHelpText("after", details)
    .action(async (name: string, { stdin, detachKeys }: AttachCommandOptions) => {
      await attach(context, name, { input: stdin, detachKeys });
    });
}

const details = `
weft forwards signals to the command. If the command has a terminal (run -t), signals and the
end of the session detach instead.

The exit status is the command's, or 0 after detaching.`;
