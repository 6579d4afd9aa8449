import type { StackChange } from "../api/index.ts";
import { answers, type ClusterNode, refuseUsedByServices } from "../cluster/index.ts";
import { type Clock, type Id, isWeftError, stackLabel, WeftError } from "../core/index.ts";

/** How often the tasks and networks are looked at, in ms. */
const lookEveryMs = 100;
/** How long the news that a task's endpoint is gone may come later than the news of the task's end, in ms. */
const patienceMs = 15_000;

/**
 * Removes a stack's services, waits for the end of their tasks, and removes its networks. After an error, another call does the rest.
 * Throws STACK_NOT_FOUND, and NETWORK_HAS_ENDPOINTS if other containers or services use a network.
 */
export async function removeStack(
  node: ClusterNode,
  clock: Clock,
  name: string,
  signal: AbortSignal,
): Promise<readonly StackChange[]> {
  const { services } = node.manager;
  const networks = node.manager.overlays().filter(({ labels }) => labels[stackLabel] === name);
  const changes = await services.deploy({ name, networks: [], services: [], prune: true });
  if (changes.length + networks.length === 0)
    throw new WeftError("STACK_NOT_FOUND", `stack ${name} not found: weft stack ls lists the stacks`);

  const hasEndingTasks = () => {
    const existing = new Set(services.all().map(({ id }) => id)); // somebody may deploy the stack again meanwhile
    return services
      .tasks()
      .filter((task) => task.node === undefined || answers(node.manager.statusOf(task.node))) // the others end when their node returns
      .some(({ sandbox, service }) => sandbox.Labels[stackLabel] === name && !existing.has(service));
  };
  while (hasEndingTasks()) await clock.sleep(lookEveryMs, signal);

  const removals = networks.map(({ id }) => removeNetwork(node, clock, id, signal));
  await Promise.allSettled(removals); // a network that is in use does not keep the others
  await Promise.all(removals);
  return [
    ...changes,
    ...networks.map(({ name: Name }): StackChange => ({ Kind: "network", Name, Action: "removed" })),
  ];
}

async function removeNetwork(node: ClusterNode, clock: Clock, id: Id, signal: AbortSignal): Promise<void> {
  refuseUsedByServices(node.manager.records, id);
  for (const end = clock.monotonic() + patienceMs; ; await clock.sleep(lookEveryMs, signal)) {
    try {
      return await node.removeNetwork(id);
    } catch (error) {
      if (!isWeftError(error, "NETWORK_HAS_ENDPOINTS") || clock.monotonic() > end) throw error;
    }
  }
}
