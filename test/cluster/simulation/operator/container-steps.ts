// Steps that start or stop a container outside of a rollout.

import assert from "node:assert/strict";
import { ServiceRun } from "../../../../src/api/index.ts";
import { programOf } from "../../../../src/containers/index.ts";
import { commands, imageOf, repositories } from "./images.ts";
import { type Step, signal, type WeightedSteps } from "./operator.ts";
import { mayRefuseRun } from "./refusals.ts";
import { optedIn } from "./second-copies.ts";
import { cliVolumes, mountText, randomMount, withService } from "./service-steps.ts";
import { writableMounts } from "./specs.ts";
import { hostPaths, isPath } from "./storage.ts";

/** Runs a one-off command, and stays attached until a later step. */
const runCommand = withService((operator, spec) => {
  const { Name, Container } = spec;
  const { site, dice } = operator;
  const optsIn = operator.usesFlag();
  const Args = dice.pick(commands);
  const request = ServiceRun.parse({ Args, ...(optsIn && { AllowMultipleWriters: true, Env: [optedIn] }) });
  return operator.issue({
    kind: "service run",
    text: `${Name} [${Args}]${optsIn ? " (opt-in)" : ""}`,
    images: [Container.Command.Image ?? ""],
    mayRefuse() {
      const command = { ...Container.Command, ...(Args.length > 0 && { Args: [...Args] }) };
      // It also gets the anonymous volumes that the file declares, so that it can dump them.
      const anonymous = site.oracle
        .anonymousOf(spec)
        .map((source) => ({ source, target: "", isWritable: true }));
      const declares = Container.Command.Mounts.some(({ Source }) => Source === "");
      const mounts = [...writableMounts(spec), ...(declares ? anonymous : [])];
      return mayRefuseRun(site.oracle, spec, { command, mounts }, optsIn);
    },
    async run() {
      const { Task } = await site.api.runService(Name, request, signal);
      const [session] = site.machines.flatMap(({ host }) => host.agent?.sessions.get(Task) ?? []);
      assert.ok(session, "no node is waiting for the client");
      await session.attach({ Size: { rows: 24, columns: 80 } }).catch((error: unknown) => {
        session.close();
        throw error;
      });
      operator.outsiders.push({ name: `the command in ${Name}`, end: session.close });
    },
  });
});

/** Starts a container with another engine, as `docker compose up` would. */
const startForeign: Step = async (operator) => {
  const { site, dice } = operator;
  const machine = dice.pick(site.machines);
  const name = operator.newName("foreign");
  const command = { Image: `${dice.pick(repositories)}:9`, Args: [...dice.pick(commands)], Env: [] };
  const mount = randomMount(operator);
  await operator.settle(); // no check can exclude a container that starts at the same moment as a task
  operator.note(
    `start ${name} on ${machine.host.name}: ${command.Image} [${command.Args}] ${mountText(mount)}`,
  );
  const { mounts } = machine.start({ kind: "foreign", name, service: "", slot: 0, command }, [mount]);
  const program = programOf({ ...command, Rootfs: "" }, imageOf(command.Image));
  const locations = mounts
    .filter(({ source, isWritable }) => isWritable && source !== "")
    .map(({ source, directory }) => (isPath(source) ? source : directory));
  const writer = { name, program, labels: {}, locations };
  const { foreign } = machine.host.containers;
  foreign.add(writer);
  operator.outsiders.push({
    name,
    end() {
      foreign.delete(writer);
      machine.remove(name);
    },
  });
};

/** Leaves data or an empty directory on a host, as an earlier installation or a copy by hand would. */
export const leaveFiles: Step = async (operator) => {
  const { site, dice } = operator;
  const machine = dice.pick(site.machines);
  const source = dice.pick([...hostPaths, ...cliVolumes]);
  const isEmpty = dice.oneIn(3);
  await operator.settle(); // no check can find files that arrive while a task starts
  operator.note(`${isEmpty ? "create" : "fill"} ${source} on ${machine.name}`);
  if (isEmpty) machine.create(source);
  else machine.fill(source);
};

const endOutsider: Step = async (operator) => {
  const outsider = operator.dice.any(operator.outsiders);
  if (outsider === undefined) return;
  operator.note(`end ${outsider.name}`);
  operator.outsiders.splice(operator.outsiders.indexOf(outsider), 1);
  outsider.end();
  await operator.wait();
};

export const crashTask: Step = async (operator) => {
  const { site, dice } = operator;
  const tasks = site.machines.flatMap(({ host: { containers }, running }) =>
    containers
      .running()
      .filter(({ name }) => running.some((one) => one.name === name && one.kind === "task"))
      .map(({ task, name }) => ({ name, crash: () => containers.exit(task, 1) })),
  );
  const task = dice.any(tasks);
  if (task === undefined) return;
  operator.note(`crash ${task.name}`);
  task.crash();
  await operator.wait();
};

export const containerSteps: WeightedSteps = [
  [4, runCommand],
  [2, startForeign],
  [1, leaveFiles],
  [4, endOutsider],
  [2, crashTask],
];
