import { Mount, ServiceSpec } from "../../../../src/api/index.ts";
import { stackLabel } from "../../../../src/core/index.ts";
import { newService, randomConstraints, randomPath } from "./edits.ts";
import { commands, repositoryOf, targets } from "./images.ts";
import type { Operator, Step, WeightedSteps } from "./operator.ts";
import type { CommandKind } from "./outcomes.ts";
import { mayRefuseChange } from "./refusals.ts";
import { type Change, mounts } from "./specs.ts";

type Edit = (spec: ServiceSpec, operator: Operator) => { readonly text: string; readonly spec: ServiceSpec };

/** Makes a step that acts on a random service, if there is one. */
export function withService(step: (operator: Operator, spec: ServiceSpec) => Promise<unknown>): Step {
  return async (operator) => {
    const spec = await operator.anyService();
    if (spec !== undefined) await step(operator, spec);
  };
}

/** The volumes that the command line names. Stacks use some of them too. */
export const cliVolumes = ["shared", "fixed", "solo", "app_data"] as const;

export function randomMount(operator: Operator): Mount {
  const { dice } = operator;
  const mount = { Target: dice.pick(targets), ReadOnly: dice.oneIn(6) };
  return Mount.parse(
    dice.oneIn(3)
      ? { ...mount, Type: "bind", Source: randomPath(operator), CreateSource: true }
      : { ...mount, Type: "volume", Source: dice.pick(cliVolumes) },
  );
}

export function mountText({ Source, Target, ReadOnly }: Mount): string {
  return `${Source}:${Target}${ReadOnly ? ":ro" : ""}`;
}

function changeOf(kind: Change["kind"], spec: ServiceSpec, isForced: boolean): Change {
  return { kind, specs: [spec], pruned: [], isForced };
}

function imagesOf(...specs: readonly ServiceSpec[]): readonly string[] {
  return specs.flatMap(({ Container }) => Container.Command.Image ?? []);
}

const createService: Step = async (operator) => {
  const { site, dice } = operator;
  const { name, repository, command, replicas, isStartFirst, constraints } = newService(
    dice.pick(["one", "two"]),
    operator,
  );
  const mount = randomMount(operator);
  const [isForced, optsIn] = [operator.usesFlag(), operator.usesFlag()];
  const spec = ServiceSpec.parse({
    Name: name,
    ...(replicas === "global" ? { Mode: "global" } : { Replicas: replicas }),
    Container: { Command: { Image: `${repository}:1`, Args: command, Mounts: [mount] }, NetworkMode: "none" },
    Constraints: constraints,
    Update: { Order: isStartFirst ? "start-first" : "stop-first", Monitor: 0.1 },
    Restart: { Delay: 0.1 },
    ...(optsIn && { AllowMultipleWriters: true }),
  });
  const settings = [repository, ...command, `replicas=${replicas}`, mountText(mount), ...constraints];
  const change = changeOf("file", spec, isForced);
  await operator.issue({
    kind: "service create",
    text: `${name} ${settings.join(" ")} ${spec.Update.Order}${flagText(isForced, optsIn)}`,
    images: imagesOf(spec),
    mayRefuse: () =>
      site.oracle.services.some(({ Name }) => Name === name) || mayRefuseChange(site.oracle, change),
    async run() {
      await site.api.createService({ ...spec, ...(isForced && { AbandonData: true }) });
      site.oracle.accepted(change);
    },
  });
};

function flagText(isForced: boolean, optsIn = false): string {
  return `${isForced ? " (forced)" : ""}${optsIn ? " (opt-in)" : ""}`;
}

/** Tells the oracle about an accepted change to an existing service. */
function recordChange(operator: Operator, change: Change): void {
  operator.site.oracle.accepted(change);
  for (const { Labels } of change.specs) operator.matchingFile.delete(Labels[stackLabel] ?? "");
}

async function update(operator: Operator, kind: CommandKind, name: string, edit: Edit, isHarmless = false) {
  const { api, oracle } = operator.site;
  const { Spec, Version } = await api.service(name);
  const { text, spec } = edit(Spec, operator);
  const [isForced, optsIn] = isHarmless ? [false, false] : [operator.usesFlag(), operator.usesFlag()];
  const wanted = { ...spec, ...(optsIn && { AllowMultipleWriters: true }) };
  const change = changeOf("update", wanted, isForced);
  return operator.issue({
    kind,
    text: `${name} ${text}${flagText(isForced, optsIn)}`,
    harmlessTo: isHarmless ? [name] : undefined,
    images: imagesOf(spec),
    mayRefuse: () => mayRefuseChange(oracle, change),
    async run() {
      await api.updateService(name, { ...wanted, ...(isForced && { AbandonData: true }) }, Version);
      recordChange(operator, change);
    },
  });
}

function withCommand(spec: ServiceSpec, fields: Partial<ServiceSpec["Container"]["Command"]>): ServiceSpec {
  return { ...spec, Container: { ...spec.Container, Command: { ...spec.Container.Command, ...fields } } };
}

const scaleTo =
  (Replicas: number): Edit =>
  (spec) => ({ text: `to ${Replicas}`, spec: { ...spec, Replicas } });

/** Scales the replicated services that mount a volume to 0, and returns a function that scales them back. */
export async function stopUsersOf(operator: Operator, volume: string): Promise<() => Promise<void>> {
  const users = (await operator.site.services())
    .map(({ Spec }) => Spec)
    .filter(
      (spec) => spec.Mode === "replicated" && (mounts(spec, volume) || volume.startsWith(`${spec.Name}.`)),
    );
  for (const { Name } of users) await update(operator, "service scale", Name, scaleTo(0));
  return async () => {
    for (const { Name, Replicas } of users) await update(operator, "service scale", Name, scaleTo(Replicas));
  };
}

const harmlessChanges: readonly Edit[] = [
  (spec, operator) => {
    const variable = `${operator.newName("VAR")}=1`;
    return { text: variable, spec: withCommand(spec, { Env: [...spec.Container.Command.Env, variable] }) };
  },
  (spec, operator) => {
    const Image = `${repositoryOf(spec.Container.Command.Image)}:${operator.newName("v")}`;
    return { text: Image, spec: withCommand(spec, { Image }) };
  },
];

const replaceMount: Edit = (spec, operator) => {
  const mount = randomMount(operator);
  const others = spec.Container.Command.Mounts.filter(({ Target }) => Target !== mount.Target);
  return {
    text: `mount ${mountText(mount)}`,
    spec: withCommand(spec, { Mounts: [...others, mount] }),
  };
};

const changes: readonly Edit[] = [
  replaceMount,
  replaceMount,
  (spec) => ({ text: "no mounts", spec: withCommand(spec, { Mounts: [] }) }),
  (spec, { dice }) => {
    const Args = [...dice.pick(commands)];
    return { text: `command [${Args}]`, spec: withCommand(spec, { Args }) };
  },
  (spec) => ({ text: "start-first", spec: { ...spec, Update: { ...spec.Update, Order: "start-first" } } }),
  (spec, operator) => {
    const Constraints = [...randomConstraints(operator)];
    return { text: `constraints [${Constraints}]`, spec: { ...spec, Constraints } };
  },
];

const updateService = withService((operator, { Name }) =>
  update(operator, "service update", Name, operator.dice.pick(changes)),
);

const updateHarmlessly = withService((operator, { Name }) =>
  update(operator, "service update", Name, operator.dice.pick(harmlessChanges), true),
);

const scale = withService(async (operator, { Name, Mode }) => {
  if (Mode === "replicated")
    await update(operator, "service scale", Name, scaleTo(operator.dice.pick([0, 0, 1, 2, 4])));
});

const scaleToZeroAndBack = withService(async (operator, { Name, Mode, Replicas }) => {
  if (Mode !== "replicated") return;
  const isHealthy = await operator.areHealthy([Name]);
  await update(operator, "service scale", Name, scaleTo(0), isHealthy);
  await update(operator, "service scale", Name, scaleTo(Replicas));
});

const restart = withService((operator, spec) => {
  const { api, oracle } = operator.site;
  const abandonData = operator.usesFlag();
  const change = changeOf("restart", spec, abandonData);
  return operator.issue({
    kind: "service restart",
    text: `${spec.Name}${flagText(abandonData)}`,
    harmlessTo: [spec.Name],
    images: imagesOf(spec),
    mayRefuse: () => mayRefuseChange(oracle, change),
    async run() {
      await api.restartService(spec.Name, { abandonData });
      oracle.accepted(change);
    },
  });
});

const rollBack: Step = async (operator) => {
  const { api, oracle } = operator.site;
  const updated = (await operator.site.services()).filter(({ Version }) => Version > 1);
  const Name = operator.dice.any(updated)?.Spec.Name;
  if (Name === undefined) return;
  const abandonData = operator.usesFlag();
  // The API doesn't say which spec a rollback would return to.
  const earlier = oracle.history.filter((spec) => spec.Name === Name);
  await operator.issue({
    kind: "service rollback",
    text: `${Name}${flagText(abandonData)}`,
    images: imagesOf(...earlier),
    mayRefuse: ({ code }) =>
      code === "INVALID_REQUEST" ||
      earlier.some((spec) => mayRefuseChange(oracle, changeOf("rollback", spec, abandonData))),
    async run() {
      await api.rollbackService(Name, { abandonData });
      recordChange(operator, changeOf("rollback", (await api.service(Name)).Spec, abandonData));
    },
  });
};

const removeService = withService((operator, { Name, Labels }) => {
  operator.matchingFile.delete(Labels[stackLabel] ?? "");
  return operator.issue({ kind: "service rm", text: Name, run: () => operator.site.api.removeService(Name) });
});

export const serviceSteps: WeightedSteps = [
  [3, createService],
  [4, updateService],
  [2, updateHarmlessly],
  [4, scale],
  [1, scaleToZeroAndBack],
  [2, restart],
  [3, rollBack],
  [2, removeService],
];
