import type { Command } from "commander";
import type { ContainerCreateInput } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { daemonPath } from "../framework/daemon-path.ts";
import { count, markPlannable } from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";
import { addContainerOptions, type ContainerValues, containerRequest } from "../options/container-options.ts";
import { containerInspectCommand } from "./inspect.ts";
import { rmCommand } from "./lifecycle.ts";
import { sandboxListCommand } from "./ps.ts";

export function sandboxCommand(command: Command, context: CliContext): void {
  createCommand(command.command("create"), context);
  sandboxListCommand(
    command.command("ls").alias("list").description("List bare network namespaces"),
    context,
  );
  containerInspectCommand(
    command.command("inspect").description("Alias for weft container inspect"),
    context,
  );
  rmCommand(command.command("rm").alias("remove").description("Alias for weft container rm"), context);
}

type CreateOptions = ContainerValues & { readonly netns?: string; readonly pid?: number };

function createCommand(command: Command, context: CliContext): void {
  addContainerOptions(markPlannable(command), context.environment)
    .description("Create a bare network namespace, or adopt an existing one")
    .option("--netns <path>", "Path to an existing network namespace (default: create one)")
    .option("--pid <pid>", "Use the network namespace of this process", count)
    .addHelpText("after", examples)
    .action(async (options: CreateOptions) => {
      const request = { ...containerRequest(options), ...namespaceOf(options, context) };
      await context.printCreated(await context.client.createContainer(request, { start: false }));
    });
}

const examples = `
Examples:
  ip netns add blue && weft sandbox create --netns /run/netns/blue --name blue --network web
  weft sandbox create --pid 4711 --network web -p 8080:80`;

function namespaceOf(
  { netns, pid }: CreateOptions,
  { environment }: CliContext,
): Pick<ContainerCreateInput, "Netns"> {
  if (netns !== undefined && pid !== undefined)
    throw new UsageError("conflicting options: cannot specify both --netns and --pid");
  if (pid === 0) throw new UsageError("invalid --pid 0: must be a process ID");
  if (pid !== undefined) return { Netns: `/proc/${pid}/ns/net` };
  return netns === undefined ? {} : { Netns: daemonPath(netns, environment) };
}
