import assert from "node:assert/strict";
import { compact } from "../../../../src/core/index.ts";
import { boundVolumes, HostVolumeData } from "../../../../src/services/index.ts";
import type { Machine } from "./machine.ts";
import { type Operator, type Step, signal, type WeightedSteps } from "./operator.ts";
import { mayRefuseMove, mayRefuseRelease, mayRefuseRemoval } from "./refusals.ts";
import { stopUsersOf } from "./service-steps.ts";

/** Makes a step that acts on a random copy of a volume, if there is one. */
function withVolume(step: (operator: Operator, volume: string, machine: Machine) => Promise<unknown>): Step {
  return async (operator) => {
    const copies = operator.site.machines.flatMap((machine) =>
      machine.volumes.map((name) => ({ name, machine })),
    );
    const copy = operator.dice.any(copies);
    if (copy !== undefined) await step(operator, copy.name, copy.machine);
  };
}

const moveVolume = withVolume((operator, volume, machine) => {
  const { site, dice } = operator;
  const to = dice.pick(site.machines.filter((other) => other !== machine));
  return operator.issue({
    kind: "volume move",
    text: `${volume} ${to.host.name}`,
    mayRefuse: () => mayRefuseMove(site.oracle, volume, to),
    async run() {
      const progress = await new HostVolumeData(site.manager.node).moveVolume(volume, to.host.name, signal);
      for await (const { State, Message, Volumes, From } of progress) {
        if (State === "failed") operator.note(`  failed: ${Message}`);
        if (State === "done")
          for (const name of Volumes) site.oracle.copies.moved(name, site.machine(From), to);
      }
    },
  });
});

/** Applies the same filter as `Volumes.pruneVolumes`, which needs a real runtime. */
const pruneVolumes: Step = async (operator) => {
  const machine = operator.dice.pick(operator.site.machines);
  await operator.issue({
    kind: "volume prune",
    text: `on ${machine.host.name}`,
    async run() {
      const bound = await boundVolumes(machine.host.node);
      for (const name of machine.volumes)
        if (!bound.has(name) && machine.usersOf(name).length === 0) machine.removeVolume(name);
    },
  });
};

const removeVolume = withVolume((operator, volume, machine) => {
  const { site, dice } = operator;
  const { host } = machine;
  const isLocal = dice.oneIn(2);
  const isForced = operator.usesFlag();
  const api = new HostVolumeData((isLocal ? host : site.manager).node);
  const remove = () =>
    api.removeNodeVolume(volume, { ...(!isLocal && { Node: host.name }), Release: isForced }, signal);
  return operator.issue({
    kind: "volume rm",
    text: `${volume} ${isLocal ? "on" : "--node"} ${host.name}${isForced ? " (forced)" : ""}`,
    // Only a manager can release a volume.
    mayRefuse: () =>
      (isLocal && isForced && host !== site.manager) ||
      mayRefuseRemoval(site.oracle, volume, machine, isForced),
    run: () => (isForced ? site.oracle.allowingDeletion(machine, volume, remove) : remove()),
  });
});

export function release(
  operator: Operator,
  volume: string,
  to: Machine | undefined,
  on?: Machine,
): Promise<boolean> {
  const { site } = operator;
  const request = compact({ node: on?.name, to: to?.name });
  return operator.issue({
    kind: "volume release",
    text: [...Object.entries(request).map(([flag, name]) => `--${flag} ${name}`), volume].join(" "),
    mayRefuse: () => mayRefuseRelease(site.oracle, volume, to),
    async run() {
      const { Node } = await site.api.releaseVolume(volume, request);
      const from = site.machine(Node);
      const isLive = from.running.some(
        ({ slot, mounts }) => slot > 0 && mounts.some(({ source }) => source === volume),
      );
      assert.ok(!isLive, "live writer: the release was accepted while a task was running on the copy");
      site.oracle.released(volume, from, to);
    },
  });
}

const releaseVolume = withVolume(async (operator, volume, machine) => {
  const { site, dice } = operator;
  const resume = dice.oneIn(3) ? undefined : await stopUsersOf(operator, volume);
  const others = site.machines.filter((one) => one !== site.oracle.copies.holderOf(volume));
  const to = dice.oneIn(4) ? machine : dice.any(others.filter(({ volumes }) => volumes.includes(volume)));
  await release(operator, volume, to);
  await resume?.();
});

export const volumeSteps: WeightedSteps = [
  [5, moveVolume],
  [4, pruneVolumes],
  [3, removeVolume],
  [2, releaseVolume],
];
