import { type FileMount, type FileService, volumes } from "./compose-file.ts";
import { commands, repositories, targets } from "./images.ts";
import type { Operator } from "./operator.ts";
import { hostPaths, scratchPaths } from "./storage.ts";

type Edit = (service: FileService, operator: Operator) => Partial<FileService>;

export function randomConstraints({ dice, site }: Operator): readonly string[] {
  return dice.oneIn(2) ? [] : [`node.hostname${dice.pick(["==", "==", "!="])}${dice.pick(site.hostnames)}`];
}

export function randomPath({ dice }: Operator): string {
  return dice.oneIn(8) ? dice.pick(scratchPaths) : dice.pick([hostPaths[0], ...hostPaths]);
}

function randomSource(operator: Operator): string {
  const { dice } = operator;
  return dice.oneIn(3) ? randomPath(operator) : dice.pick(["data", "data", "", ...Object.keys(volumes)]);
}

export function newService(name: string, operator: Operator): FileService {
  const { dice } = operator;
  return {
    name,
    repository: dice.pick(repositories),
    tag: 1,
    command: dice.pick(commands),
    setting: 0,
    replicas: dice.oneIn(4) ? dice.pick([0, 2, 2, "global"] as const) : 1,
    isStartFirst: dice.oneIn(10),
    constraints: dice.oneIn(2) ? randomConstraints(operator) : [],
    mounts: dice.oneIn(8)
      ? []
      : [{ source: randomSource(operator), target: dice.pick(targets), isReadOnly: dice.oneIn(8) }],
    optsIn: false,
  };
}

/** Changes one mount, and drops any other mount that ends up with the same target. */
function editMount(change: (mount: FileMount, operator: Operator) => Partial<FileMount>): Edit {
  return ({ mounts }, operator) => {
    const old = operator.dice.any(mounts);
    if (old === undefined) return {};
    const mount = { ...old, ...change(old, operator) };
    return { mounts: [mount, ...mounts.filter((other) => other !== old && other.target !== mount.target)] };
  };
}

const addMount: Edit = ({ mounts }, operator) => {
  const target = operator.dice.any(targets.filter((one) => !mounts.some((mount) => mount.target === one)));
  return target === undefined ? {} : { mounts: [...mounts, { source: randomSource(operator), target }] };
};
const changeSource = editMount((_, operator) => ({ source: randomSource(operator) }));
const changeReplicas: Edit = (_, { dice }) => ({ replicas: dice.pick([0, 1, 1, 2, 2, 4]) });

export const harmlessEdits: readonly Edit[] = [
  ({ tag }) => ({ tag: tag + 1 }),
  ({ setting }) => ({ setting: setting + 1 }),
  () => ({}),
];

export const edits: readonly Edit[] = [
  ...harmlessEdits,
  (_, { dice }) => ({ command: dice.pick(commands) }),
  (_, { dice }) => ({ repository: dice.pick(repositories) }),
  changeReplicas,
  changeReplicas,
  ({ replicas }) => ({ replicas: replicas === "global" ? 1 : "global" }),
  ({ isStartFirst }) => ({ isStartFirst: !isStartFirst }),
  (_, operator) => ({ constraints: randomConstraints(operator) }),
  changeSource,
  changeSource,
  editMount((_, { dice }) => ({ target: dice.pick(targets) })),
  editMount(({ isReadOnly }) => ({ isReadOnly: !isReadOnly })),
  addMount,
  ({ mounts }) => ({ mounts: mounts.slice(1) }),
];
