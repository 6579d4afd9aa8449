// A daemon that exits leaves its containers running. Nothing may replace them, not even `volume release`.

import assert from "node:assert/strict";
import type { Step, WeightedSteps } from "./operator.ts";
import { isPath } from "./storage.ts";

/** Longer than the managers wait before they move the tasks of a silent node. */
const outageMs = 16_000;

const killDaemon: Step = async (operator) => {
  const { site, dice } = operator;
  await operator.settle();
  const writers = site.machines
    .filter(({ host }) => host !== site.manager)
    .flatMap((machine) =>
      machine.running
        .filter(({ slot }) => slot > 0)
        .flatMap((task) =>
          task.mounts.filter((mount) => mount.isWritable).map((mount) => ({ machine, task, mount })),
        ),
    );
  const chosen = dice.any(writers);
  // A one-off command ends with its node's daemon.
  if (chosen === undefined || chosen.machine.running.some(({ kind }) => kind === "one-off")) return;
  const { machine, task, mount } = chosen;
  operator.note(`kill the daemon on ${machine.name}`);
  await machine.host.kill();
  await site.pass(outageMs);

  if (mount.source !== "" && !isPath(mount.source)) {
    const force = dice.oneIn(2); // confirms that the host is off, but it still answers
    const isAccepted = await operator.issue({
      kind: "volume release",
      text: `--node ${machine.name} ${mount.source}${force ? " --force" : ""}`,
      run: () => site.api.releaseVolume(mount.source, { node: machine.name, force }),
      mayRefuse: () => true,
    });
    assert.ok(!isAccepted, `live writer: the release was accepted while ${task.name} was running`);
  }
  const twins = site.running.filter((one) => one.service === task.service && one.slot === task.slot);
  assert.deepEqual(twins, [task], `live writer: ${task.name} was replaced while it was running`);
  operator.note(`start the daemon on ${machine.name}`);
  await site.restart(machine);
  await operator.settle();
};

export const outageSteps: WeightedSteps = [[1, killDaemon]];
