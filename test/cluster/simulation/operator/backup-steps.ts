import assert from "node:assert/strict";
import { createBackup, tablesWith } from "../../../../src/cluster/index.ts";
import { stackLabel } from "../../../../src/core/index.ts";
import { crashTask } from "./container-steps.ts";
import type { Backup, Operator, Step, WeightedSteps } from "./operator.ts";
import { reconnectMs } from "./site.ts";
import { namedMounts } from "./specs.ts";
import { deploy } from "./stack-steps.ts";
import { isPath } from "./storage.ts";
import { release } from "./volume-steps.ts";

export const backUp: Step = async (operator) => {
  const { store, features } = operator.site.manager.node.manager;
  await operator.issue({
    kind: "cluster backup",
    text: `${operator.backups.length + 1}`,
    async run() {
      const specs = (await operator.site.services()).map(({ Spec }) => Spec);
      const bytes = Buffer.concat(await createBackup(store, tablesWith(features)));
      operator.backups.push({ bytes, specs });
    },
  });
};

async function restore(operator: Operator, backup: Backup): Promise<void> {
  const { site, backups } = operator;
  operator.matchingFile.clear();
  await operator.issue({
    kind: "cluster restore",
    text: `${backups.indexOf(backup) + 1}`,
    run() {
      site.oracle.restoring(backup.specs);
      return site.manager.node.restore(backup.bytes, {});
    },
  });
  await site.pass(reconnectMs);
  await operator.settle();
}

const restoreAnyBackup: Step = async (operator) => {
  await restore(operator, operator.dice.pick(operator.backups));
  if (operator.dice.oneIn(2)) await recover(operator);
};

/** A backup that is up to date gives no replica a reason to wait, even when it has to start again. */
const restoreFreshBackup: Step = async (operator) => {
  const services = await operator.site.services();
  const names = services.map(({ Spec }) => Spec.Name);
  // An earlier restore may have left a running service that can't start again.
  const isHealthy = (await operator.areHealthy(names)) && services.every(({ MissingData }) => !MissingData);
  await backUp(operator);
  await restore(operator, operator.backups.at(-1) ?? assert.fail("no backup was taken"));
  await crashTask(operator);
  if (isHealthy) await operator.expectConvergence(names);
};

/** Does what weft advises for waiting replicas: selects the current copies, and deploys the current files. */
async function recover(operator: Operator): Promise<void> {
  const { site } = operator;
  const waiting = (await site.services()).filter((service) => !site.hasConverged(service));
  const { oracle } = site;
  const volumes = waiting
    .flatMap(({ Spec }) => [...namedMounts(Spec).map(({ source }) => source), ...oracle.anonymousOf(Spec)])
    .filter((source) => !isPath(source));
  for (const volume of new Set(volumes)) {
    const to = oracle.copies.holderOf(volume);
    for (const from of site.machines.filter((machine) => oracle.copies.isOld(machine, volume)))
      if (to !== undefined) await release(operator, volume, to, from);
  }
  for (const [stack, file] of operator.files)
    if (waiting.some(({ Spec }) => Spec.Labels[stackLabel] === stack)) await deploy(operator, stack, file);
}

export const backupSteps: WeightedSteps = [
  [2, backUp],
  [3, restoreAnyBackup],
  [1, restoreFreshBackup],
];
