// A session is a random sequence of valid operator commands on a healthy cluster, fully determined by its seed.
// The oracle holds weft to the rules in docs/reference/storage.md, unless a command has a force flag or an opt-in:
//
// - Everything that mounts one name or path sees the same files, and existing data is adopted (current-copies.ts).
// - No second copy of a program starts on the same storage, except as a file states (second-copies.ts).
// - A stack keeps its data mounted, and a slot keeps its anonymous volumes (kept-data.ts). No cleanup deletes them.
// - Nothing replaces a writer that may be running (outage-steps.ts).
// - A refused command changes nothing, a dry run predicts the refusal, and no answer depends on which images the
//   nodes have (operator.ts).
// - Every refusal has a reason in the rules (refusals.ts), and accepted commands converge (operator.ts). Over many
//   seeds, each kind of command is both accepted and refused (outcomes.ts).

import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { messageOf } from "../../../../src/core/index.ts";
import type { MemoryCluster } from "../memory-cluster.ts";
import { Dice } from "../schedules/dice.ts";
import { backUp, backupSteps } from "./backup-steps.ts";
import { containerSteps, leaveFiles } from "./container-steps.ts";
import { Operator } from "./operator.ts";
import { outageSteps } from "./outage-steps.ts";
import type { Outcomes } from "./outcomes.ts";
import { serviceSteps } from "./service-steps.ts";
import { Site } from "./site.ts";
import { deployNewFile, stackSteps } from "./stack-steps.ts";
import { volumeSteps } from "./volume-steps.ts";

/** All steps, each repeated according to its weight. */
const steps = [
  ...stackSteps,
  ...serviceSteps,
  ...containerSteps,
  ...volumeSteps,
  ...backupSteps,
  ...outageSteps,
].flatMap(([weight, run]) => Array.from({ length: weight }, () => run));

/** Runs one session on an empty cluster. Throws an error that lists the steps if a rule is violated. */
export async function runSession(cluster: MemoryCluster, seed: number, outcomes: Outcomes): Promise<void> {
  const root = realpathSync(mkdtempSync(join(tmpdir(), "weft-operator-")));
  try {
    const operator = new Operator(await Site.create(cluster, root), new Dice(seed), outcomes);
    await issueCommands(operator).catch((cause: unknown) => {
      const report = [messageOf(cause), ...operator.steps].join("\n    ");
      throw new Error(report.replaceAll(root, ""), { cause });
    });
  } finally {
    for (const host of cluster.hosts.filter(({ isUp }) => isUp)) await host.kill();
    rmSync(root, { recursive: true });
  }
}

async function issueCommands(operator: Operator): Promise<void> {
  const { dice } = operator;
  for (let left = dice.between(0, 3); left > 0; left--) await leaveFiles(operator);
  await deployNewFile(operator);
  await backUp(operator);
  for (let left = dice.between(15, 35); left > 0; left--) await dice.pick(steps)(operator);
  await operator.settle();
}
