import type { Command } from "commander";
import type { CliContext } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";

export function portCommand(command: Command, context: CliContext): void {
  command
    .argument("<container>", "Name or ID")
    .argument("[port]", "Container port, such as 80 or 53/udp (default: all)")
    .action(async (name: string, port: string | undefined) => {
      const { Ports } = await context.client.container(name);
      const wanted = port === undefined || port.includes("/") ? port : `${port}/tcp`;
      if (wanted !== undefined && Ports[wanted] === undefined)
        throw new ExitError(1, `no public port '${port}' published for ${name}`);
      for (const [containerPort, bindings] of Object.entries(Ports)) {
        if (wanted !== undefined && wanted !== containerPort) continue;
        for (const { HostIp, HostPort } of bindings) {
          const address = `${HostIp.includes(":") ? `[${HostIp}]` : HostIp}:${HostPort}`;
          await context.print(wanted === undefined ? `${containerPort} -> ${address}\n` : `${address}\n`);
        }
      }
    });
}
