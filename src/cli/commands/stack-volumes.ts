// What `weft stack rm` does with a stack's volumes: those that have its label, on any node.

import type { ClusterVolume, Service } from "../../api/index.ts";
import { shortTaskName } from "../../api/status/index.ts";
import { isWeftError, messageOf, stackLabel } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";
import { failIfIncomplete, failuresOf, itemsOf, type OnNode } from "./all-nodes.ts";

type Copy = OnNode<ClusterVolume>;

/** Lists the volumes that a removed stack leaves behind. */
export async function printKeptVolumes(context: CliContext, stack: string): Promise<void> {
  const lists = await context.client.clusterVolumes({ filters: { label: [`${stackLabel}=${stack}`] } });
  const lines = itemsOf(lists).map(({ Name, Node }) => `volume ${Name} kept on ${Node}\n`);
  if (lines.length > 0)
    await context.print(`${lines.join("")}To delete the data, run weft stack rm --volumes ${stack}\n`);
  await context.printWarnings(failuresOf(lists).map((failure) => `more volumes may remain: ${failure}`));
}

/** Confirms unless `force`, calls `removeStack`, and deletes the volumes. Throws ExitError(1) if a copy may remain. */
export async function removeWithVolumes(
  context: CliContext,
  stack: string,
  force: boolean,
  removeStack: () => Promise<void>,
): Promise<void> {
  const { client } = context;
  const previous = await client.services(); // only the stack's services know which volumes are external
  const before = await survey(context, stack, previous);
  const doomed = before.copies.flatMap(({ Name, Node, kept }) => (kept ? [] : `\n  ${Name} on ${Node}`));
  const warning = `This will remove stack ${stack} and delete the data in its volumes.${doomed.join("")}`;
  if (!force && !(await context.confirm(warning))) throw new ExitError(1, `stack ${stack} was not removed`);

  await removeStack().catch((error: unknown) => {
    const mayHaveVolumes = before.copies.length + failuresOf(before.lists).length > 0;
    if (!mayHaveVolumes || !isWeftError(error, "STACK_NOT_FOUND")) throw error;
  });
  // Look again, because the prompt and the removal can take minutes.
  const { copies, lists } = await survey(context, stack, [...previous, ...(await client.services())]);
  try {
    await context.forEach(copies, async ({ Name, Node, kept }) => {
      if (kept !== undefined) return context.print(`volume ${Name} kept on ${Node}: ${kept}\n`);
      await client.removeNodeVolume(Name, { Node, Release: true }).catch((error: unknown) => {
        throw new ExitError(1, `cannot delete volume ${Name} on ${Node}: ${messageOf(error)}`);
      });
      await context.print(`volume ${Name} removed from ${Node}\n`);
    });
  } finally {
    await failIfIncomplete(context, lists);
  }
}

async function survey({ client }: CliContext, stack: string, services: readonly Service[]) {
  const lists = await client.clusterVolumes();
  const all = itemsOf(lists);
  const copies = all.filter(({ Labels }) => Labels[stackLabel] === stack);
  return { lists, copies: copies.map((copy) => ({ ...copy, kept: whyKept(copy, stack, services, all) })) };
}

/** Returns why a copy must not be deleted. A user on any node protects every copy of the volume. */
function whyKept({ Name, Node }: Copy, stack: string, services: readonly Service[], all: readonly Copy[]) {
  const copies = all.filter((copy) => copy.Name === Name);
  const users = copies.flatMap(({ UsedBy, BoundTo }) => [...UsedBy, ...BoundTo]);
  for (const { Spec } of services) {
    const mounts = Spec.Container.Command.Mounts.filter(({ Source }) => Source === Name);
    const isUser = mounts.length > 0 || users.some((task) => task.startsWith(`${Spec.Name}.`));
    if (isUser && Spec.Labels[stackLabel] !== stack) return `service ${Spec.Name} uses it`;
    if (mounts.some(({ Volume }) => Volume?.Labels[stackLabel] !== stack)) return "it is external";
  }
  const container = copies.flatMap(({ UsedBy }) => UsedBy).find((name) => shortTaskName(name) === name);
  if (container !== undefined) return `container ${container} uses it`;
  // A removal names only the node, so it could delete the wrong one.
  const other = copies.find((copy) => copy.Node === Node && copy.Labels[stackLabel] !== stack);
  return other && `${other.Engine} has an unrelated volume with the same name`;
}
