import type { Command } from "commander";
import { isClientOnly, remoteHostAdvice } from "../../core/index.ts";
import { defaultContext } from "../contexts/context-file.ts";
import { ExitError } from "../messages/failures.ts";
import { sshLine } from "../ssh/ssh-address.ts";
import type { CliContext } from "./context.ts";
import { commandPath } from "./weft-command.ts";

/**
 * Marks a command that bypasses the API and acts on this machine. If a remote daemon is selected, the command
 * fails with instructions for running it over SSH.
 */
export function markLocalOnly(command: Command, { daemon }: CliContext): Command {
  return command.hook("preAction", (_command, action) => {
    const { address, contextName } = daemon;
    if (typeof address === "string") return requireHost(commandPath(action));
    const sudo = address.usesSudo ? ["sudo"] : [];
    const line = sshLine(address, [...sudo, "weft", ...programOf(action).args]);
    const here =
      contextName === defaultContext
        ? ""
        : `, or use weft --context ${defaultContext} to target this machine`;
    throw new ExitError(
      1,
      `${commandPath(action)} only works locally, but the selected host is ${address.host}. Run \`${line}\`${here}`,
    );
  });
}

/** Throws ExitError if weft is only a client here. `what` names the command or action in the message. */
export function requireHost(what: string): void {
  if (process.platform !== "linux") throw new ExitError(1, `${what} requires Linux. ${remoteHostAdvice}`);
  if (isClientOnly())
    throw new ExitError(
      1,
      `${what} is not available in a client-only installation. Run it on a host where weft was installed without --client`,
    );
}

function programOf(command: Command): Command {
  return command.parent === null ? command : programOf(command.parent);
}
