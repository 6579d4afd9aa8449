import type { Command } from "commander";
import type { MoveProgress, ReplicaMove } from "../../api/index.ts";
import { addWaitOptions, type WaitOptions } from "../deploy/wait-for-services.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";
import { Progress } from "../text/progress.ts";

export function nodeDrainCommand(command: Command, context: CliContext): void {
  addWaitOptions(command)
    .description("Move a node's tasks to other nodes, and wait until they run there")
    .argument("<node>", "Hostname or ID")
    .addHelpText("after", "\nExits with code 1 if a replica cannot move. The node is drained either way.")
    .action(async (node: string, { detach, quiet }: WaitOptions) => {
      await context.client.updateNode(node, { Availability: "drain" });
      const failed = detach ? [] : await waitForMoves(context, context.client.drainProgress(node), quiet);
      if (failed.length > 0)
        throw new ExitError(
          1,
          `node ${node} is drained, but ${namesOf(failed)} could not move safely. To undo the drain, run weft node activate ${node}`,
        );
      await context.print(`${node}\n`);
    });
}

export function nodeActivateCommand(command: Command, context: CliContext): void {
  command
    .description("Let a drained or paused node run tasks again")
    .argument("<node>", "Hostname or ID")
    .option("--rebalance", "Spread stateless servers over all nodes, one replica at a time")
    .option("-q, --quiet", "Suppress progress output")
    .action(async (node: string, { rebalance, quiet }: { readonly rebalance?: true } & WaitOptions) => {
      await context.client.updateNode(node, { Availability: "active" });
      const { Status } = await context.client.node(node);
      if (Status !== "ready") {
        const problem = `node ${node} is active, but gets no tasks while it is ${Status}`;
        if (rebalance) throw new ExitError(1, `${problem}. Retry once weft node ls shows it as ready`);
        await context.printWarnings([problem]);
      }
      const failed = rebalance ? await waitForMoves(context, context.client.rebalance(), quiet) : [];
      if (failed.length > 0)
        throw new ExitError(
          1,
          `node ${node} is active, but ${namesOf(failed)} could not move. Fix the problem and run this command again`,
        );
      await context.print(`${node}\n`);
    });
}

/** Shows progress until the moves are over. Explains and returns those that failed. */
async function waitForMoves(
  context: CliContext,
  updates: AsyncIterable<MoveProgress>,
  quiet = false,
): Promise<readonly ReplicaMove[]> {
  const progress = new Progress(context.environment);
  for await (const { Replicas, Done } of updates) {
    const count = (state: ReplicaMove["State"]) => Replicas.filter(({ State }) => State === state).length;
    if (!quiet)
      await progress.show(
        Replicas.map(({ Replica, State, Message }) => [
          Replica,
          State,
          State === "failed" ? "" : `(${Message})`,
        ]),
        `replicas moved: ${count("moved")}${Done ? "" : `, in progress: ${count("moving")}`}`,
      );
    if (!Done) continue;
    const failed = Replicas.filter(({ State }) => State === "failed");
    await context.printWarnings(failed.map(({ Replica, Message }) => `${Replica} ${Message}`));
    return failed;
  }
  throw new ExitError(1, "stopped waiting because a node's role or availability changed. See weft node ls");
}

function namesOf(moves: readonly ReplicaMove[]): string {
  return moves.map(({ Replica }) => Replica).join(", ");
}
