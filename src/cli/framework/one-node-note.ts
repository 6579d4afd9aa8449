// A list that covers one node of a larger cluster looks complete, so it gets a note on stderr. The daemon is asked
// about its cluster while the list is being fetched, and answers from memory, even without quorum.

import type { Command } from "commander";
import type { CliContext } from "./context.ts";
import { commandPath } from "./weft-command.ts";

/** Maps each list that can cover only one node to the command that covers all of them on a manager. */
const clusterCommands: Readonly<Record<string, string>> = {
  "weft ps": "weft ps --all-nodes",
  "weft container ls": "weft ps --all-nodes",
  "weft sandbox ls": "weft ps --all --all-nodes",
  "weft node ps": "weft ps --all-nodes",
  "weft stats": "weft stats --all-nodes",
  "weft container stats": "weft stats --all-nodes",
  "weft volume ls": "weft volume ls --all-nodes",
  "weft image ls": "weft system df",
  "weft engine ls": "weft status",
  "weft events": "weft events",
  "weft flows": "weft flows",
  "weft system df": "weft system df",
};

/** Makes `program` print the note after a list, or at the start of a stream that doesn't end. */
export function addOneNodeNote(program: Command, context: CliContext): void {
  const print = async () => context.printNotes(await context.scopeNotes);
  let printed: Promise<void> | undefined;
  program
    .hook("preAction", (_program, command) => {
      context.scopeNotes = notesFor(command, context);
      const { follow, until } = command.opts();
      if (follow || (command.name() === "events" && until === undefined)) printed = print();
    })
    .hook("postAction", () => printed ?? print());
}

async function notesFor(command: Command, context: CliContext): Promise<readonly string[]> {
  const path = commandPath(command);
  const advice = clusterCommands[path];
  const { allNodes, quiet, format } = command.opts();
  if (advice === undefined || allNodes || quiet || format !== undefined) return [];
  if (path === "weft node ps" && command.args.length > 0) return []; // the user chose the nodes
  try {
    const { Name, NodeRole, Nodes = 1 } = await context.client.info();
    const isManager = NodeRole === "manager";
    if (Nodes <= 1 || (isManager && advice === path)) return [];
    return [
      `showing only node ${Name}. To see all ${Nodes} nodes, run ${advice}${isManager ? "" : " on a manager"}`,
    ];
  } catch {
    return []; // the command's own request reports a bad address or an unreachable daemon
  }
}
