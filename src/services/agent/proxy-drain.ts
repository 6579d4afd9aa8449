// The node's side of model/proxy-drain.ts.

import type { ClusterNode, NodeRecords } from "../../cluster/index.ts";
import { type Clock, type Id, stackLabel, within } from "../../core/index.ts";
import { checkProxies } from "../manager/routes.ts";
import type { FilledTask } from "../model/placeholders.ts";
import { drainTimeOf, type ProxyState } from "../model/proxy-drain.ts";
import { localTasks } from "./local-tasks.ts";

interface DrainContext {
  readonly node: Pick<ClusterNode, "records" | "managers">;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** How long a proxy has to fetch the change. A stuck one must not block a deploy. */
const fetchTimeoutMs = 5000;
const pollMs = 100;
/** Within the time that every task drains anyway, so that a manager that is down delays only proxied tasks. */
const responseTimeoutMs = 1500;
/** Traefik applies a provider's changes at most every two seconds (`providersThrottleDuration`). */
const reloadMs = 2500;
/** The rest of a host's shutdown needs most of its 60 seconds. */
const maxShutdownDrainMs = 15_000;

/** Waits until the proxies have no more requests for a withdrawn task. Rejects on abort. */
export async function drainProxies(context: DrainContext, task: FilledTask): Promise<void> {
  const { Labels } = task.container;
  const isLabeled = task.spec.proxyPorts !== undefined;
  if (!isLabeled && !(stackLabel in Labels)) return; // no proxy can see it
  const managers = context.node.records.nodes.filter(({ role }) => role === "manager");
  const states = await Promise.all(managers.map(({ id }) => untilFetched(context, id, task.id)));
  // A proxy keeps working while its node's daemon is down.
  const wasListed = states.some((state) => (state === undefined ? isLabeled : state !== "unlisted"));
  if (wasListed) await context.clock.sleep(reloadMs + drainTimeOf(Labels), context.signal);
}

/** Polls a manager while a proxy there has the task. Returns the last state, or undefined if there is no response. */
async function untilFetched(
  { node, clock, signal }: DrainContext,
  manager: Id,
  Task: Id,
): Promise<ProxyState | undefined> {
  const deadline = clock.monotonic() + fetchTimeoutMs;
  const ask = async () => (await node.managers.at(manager).call(checkProxies, { Task })).State;
  for (; ; await clock.sleep(pollMs, signal)) {
    const state = await within(clock, responseTimeoutMs, ask()).catch(() => undefined); // the manager is down
    if (state !== "listed" || clock.monotonic() >= deadline) return state;
  }
}

/** Returns how long a host that has announced its shutdown should keep its proxied tasks running, in ms. */
export function shutdownDrainMs(records: NodeRecords): number {
  const times = localTasks(records)
    .filter(({ spec, status }) => spec.proxyPorts !== undefined && status.state === "running")
    .map(({ container }) => reloadMs + drainTimeOf(container.Labels));
  return Math.min(Math.max(0, ...times), maxShutdownDrainMs);
}
