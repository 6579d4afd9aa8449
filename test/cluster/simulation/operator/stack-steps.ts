import { dirname } from "node:path";
import { type ComposeFile, describeService, translate } from "./compose-file.ts";
import { edits, harmlessEdits, newService } from "./edits.ts";
import { type Operator, type Step, signal, type WeightedSteps } from "./operator.ts";
import { mayRefuseChange } from "./refusals.ts";
import { type Change, namedMounts, stackOf } from "./specs.ts";
import { isPath } from "./storage.ts";

const stacks = ["app", "app", "shop"] as const;
const maxServices = 3;

export async function deploy(
  operator: Operator,
  stack: string,
  file: ComposeFile,
  { isHarmless = false } = {},
): Promise<void> {
  const { site, dice } = operator;
  const { oracle } = site;
  const Prune = !dice.oneIn(3);
  const isForced = !isHarmless && operator.usesFlag();
  const request = { ...(await translate(stack, file)), Prune, ...(isForced && { AbandonData: true }) };
  const names = request.Services.map(({ Name }) => Name);
  const pruned = (await site.services())
    .map(({ Spec }) => Spec)
    .filter((spec) => Prune && stackOf(spec) === stack && !names.includes(spec.Name))
    .map(({ Name }) => Name);
  const change: Change = { kind: "file", specs: request.Services, pruned, isForced };
  const isAccepted = await operator.issue({
    kind: "stack deploy",
    text: `${stack}${Prune ? " --prune" : ""}${isForced ? " (forced)" : ""}: ${file.map(describeService).join(", ")}`,
    harmlessTo: isHarmless && pruned.length === 0 && operator.matchingFile.has(stack) ? names : undefined,
    dryRun: () => site.api.deployStack(stack, { ...request, DryRun: true }),
    images: file.map(({ repository, tag }) => `${repository}:${tag}`),
    mayRefuse: () => mayRefuseChange(oracle, change),
    async run() {
      await site.api.deployStack(stack, request);
      oracle.accepted(change);
    },
  });
  if (!isAccepted) return;
  operator.files.set(stack, file);
  operator.matchingFile.add(stack);
}

/** Makes a step that changes a deployed file. Deploys a new file if there is none. */
function withFile(step: (operator: Operator, stack: string, file: ComposeFile) => Promise<void>): Step {
  return (operator) => {
    const entry = operator.dice.any([...operator.files]);
    return entry === undefined ? deployNewFile(operator) : step(operator, ...entry);
  };
}

/** Applies a random edit to one of the file's services. */
function edited(operator: Operator, file: ComposeFile, choices = edits): ComposeFile {
  const { dice } = operator;
  const chosen = dice.pick(file);
  const optsIn = choices === edits && dice.oneIn(2) ? operator.usesFlag() : chosen.optsIn;
  return file.map((one) => (one === chosen ? { ...one, ...dice.pick(choices)(one, operator), optsIn } : one));
}

export const deployNewFile: Step = (operator) => {
  const names = operator.dice.oneIn(2) ? ["db"] : ["db", "web"];
  const file = names.map((name) => newService(name, operator));
  return deploy(operator, operator.dice.pick(stacks), file);
};

const deployEdit = withFile((operator, stack, file) => {
  const once = edited(operator, file);
  return deploy(operator, stack, operator.dice.oneIn(3) ? edited(operator, once) : once);
});

const deployHarmlessEdit = withFile((operator, stack, file) =>
  deploy(operator, stack, edited(operator, file, harmlessEdits), { isHarmless: true }),
);

const deployUnderAnotherName = withFile((operator, stack, file) =>
  deploy(operator, operator.dice.pick(stacks.filter((other) => other !== stack)), file),
);

const addService = withFile(async (operator, stack, file) => {
  if (file.length >= maxServices) return;
  const name =
    ["db", "web"].find((one) => !file.some((other) => other.name === one)) ?? operator.newName("new");
  const added = operator.dice.oneIn(2) ? newService(name, operator) : { ...operator.dice.pick(file), name };
  await deploy(operator, stack, [...file, added]);
});

const removeService = withFile(async (operator, stack, file) => {
  const removed = operator.dice.pick(file);
  if (file.length > 1)
    await deploy(
      operator,
      stack,
      file.filter((one) => one !== removed),
    );
});

const renameService = withFile((operator, stack, file) => {
  const [chosen, name] = [operator.dice.pick(file), operator.newName("renamed")];
  const renamed = file.map((one) => (one === chosen ? { ...one, name } : one));
  return deploy(operator, stack, operator.dice.oneIn(3) ? edited(operator, renamed) : renamed);
});

/** Deploys another stack that reads a service's storage, as a backup job or a web server would. */
const deployReader: Step = async (operator) => {
  const { site, dice } = operator;
  const mount = dice.any((await site.services()).flatMap(({ Spec }) => namedMounts(Spec)));
  if (mount === undefined) return;
  const source = isPath(mount.source) && dice.oneIn(3) ? dirname(mount.source) : mount.source;
  const mounts = [{ source: source === "/srv" ? mount.source : source, target: "/files", isReadOnly: true }];
  await deploy(operator, "audit", [{ ...newService("reader", operator), repository: "uploader", mounts }]);
};

const removeStack = withFile(async (operator, stack) => {
  operator.matchingFile.delete(stack);
  await operator.issue({
    kind: "stack rm",
    text: stack,
    run: () => operator.site.api.removeStack(stack, signal),
    mayRefuse: () => !operator.site.oracle.services.some((spec) => stackOf(spec) === stack),
  });
});

export const stackSteps: WeightedSteps = [
  [1, deployNewFile],
  [10, deployEdit],
  [4, deployHarmlessEdit],
  [2, deployUnderAnotherName],
  [3, deployReader],
  [2, addService],
  [1, removeService],
  [3, renameService],
  [2, removeStack],
];
