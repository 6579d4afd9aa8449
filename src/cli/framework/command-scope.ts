import type { Command } from "commander";
import { commandPath } from "./weft-command.ts";

/** Commands and groups of commands that any manager can serve. All others stay on the context's host. */
const clusterWide =
  `service, stack, secret, config, webhook, node, status, system, ui, graph, flows, trace, port-forward,
  cluster inspect, cluster update, cluster join-token, cluster backup, cluster keys, cluster ca, volume move,
  volume release, network ls, network inspect, policy ls, policy inspect`.split(/,\s+/);

/** Whether a command may fail over to another manager. `argv` is the whole command line. */
export function isClusterWide(command: Command, argv: readonly string[]): boolean {
  const path = commandPath(command);
  // "self" names whichever node serves the request, and it is the default of `node ps`.
  if (argv.some((arg) => /(^|=)self$/.test(arg))) return false;
  if (path === "weft node ps") return command.args.length > 0;
  const { allNodes, node, Driver } = command.opts();
  if (path === "weft network create") return Driver === "overlay";
  const isListed = clusterWide.some((name) => `${path} `.startsWith(`weft ${name} `));
  return isListed || allNodes === true || node !== undefined;
}

/** Whether a command can change which nodes are managers, or which cluster the host belongs to. */
export function changesManagers(command: Command): boolean {
  return /^weft (node (add|update|promote|demote|rm)|cluster (init|join|restore))$/.test(
    commandPath(command),
  );
}
