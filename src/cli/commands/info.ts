import type { Command } from "commander";
import { isWeftError, weftVersion } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { fieldLines } from "../messages/printable.ts";
import { addFormatOption, objectRenderer } from "../text/template.ts";

export function infoCommand(command: Command, context: CliContext): void {
  addFormatOption(command).action(async ({ format }: { readonly format?: string }) => {
    const render = objectRenderer(format, (info: object) => fieldLines("Daemon", info));
    await context.print(render(await context.client.info()));
  });
}

export function metricsCommand(command: Command, context: CliContext): void {
  command.action(async () => context.print(await context.client.metrics()));
}

/** `weft version` prints the client version even if the daemon is unreachable. */
export function versionCommand(command: Command, context: CliContext): void {
  addFormatOption(command).action(async ({ format }: { readonly format?: string }) => {
    const render = objectRenderer(format, (versions: object) =>
      Object.entries(versions)
        .map(([name, fields]) => fieldLines(name, fields))
        .join("\n"),
    );
    const Client = {
      Version: weftVersion,
      ApiVersion: "1",
      NodeVersion: process.version,
      Arch: process.arch,
    };
    try {
      await context.print(render({ Client, Server: await context.client.version() }));
    } catch (error) {
      if (isWeftError(error)) await context.print(render({ Client }));
      throw error;
    }
  });
}
