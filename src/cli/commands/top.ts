import type { Command } from "commander";
import type { ContainerProcess } from "../../api/index.ts";
import { withContainerOrTask } from "../foreground/resolve-task.ts";
import type { CliContext } from "../framework/context.ts";
import { type Listing, listingRenderer } from "../text/listing.ts";
import { addFormatOption } from "../text/template.ts";

const listing: Listing<ContainerProcess> = {
  columns: [
    { name: "Pid", header: "PID", value: ({ Pid }) => String(Pid) },
    { name: "ParentPid", header: "PPID", value: ({ ParentPid }) => String(ParentPid) },
    { name: "Uid", header: "UID", value: ({ Uid }) => String(Uid) },
    { name: "Memory", header: "MEMORY", value: ({ MemoryBytes }) => `${(MemoryBytes / 1e6).toFixed(1)}MB` },
    { name: "Time", header: "CPU TIME", value: ({ CpuSeconds }) => `${CpuSeconds.toFixed(2)}s` },
    { name: "Command", header: "COMMAND", value: ({ Command }) => Command },
  ],
  shown: ["Pid", "ParentPid", "Uid", "Memory", "Time", "Command"],
};

export function topCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .argument("<container>", "Name or ID")
    .action(async (name: string, options: { readonly format?: string }) => {
      const render = listingRenderer(listing, options);
      await withContainerOrTask(context, name, async (container) => {
        const processes = await context.client.containerProcesses(container);
        await context.print(render(processes, 0));
      });
    });
}
