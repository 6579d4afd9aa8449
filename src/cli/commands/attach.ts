import type { Command } from "commander";
import { attach } from "../foreground/attach.ts";
import type { CliContext } from "../framework/context.ts";

interface AttachCommandOptions {
  /** False for `--no-stdin`. */
  readonly stdin: boolean;
  readonly detachKeys?: string;
}

export function attachCommand(command: Command, context: CliContext): void {
  command
    .argument("<container>", "Name or ID")
    .option("--no-stdin", "Do not forward standard input")
    .option("--detach-keys <keys>", "Key sequence for detaching (default: ctrl-p,ctrl-q)")
    .addHelpText("after", details)
    .action(async (name: string, { stdin, detachKeys }: AttachCommandOptions) => {
      await attach(context, name, { input: stdin, detachKeys });
    });
}

const details = `
Signals are forwarded to the container. If the container has a TTY (run -t), weft detaches
instead when it receives a signal or the session ends.

Exits with the container's exit code, or 0 after detaching.`;
