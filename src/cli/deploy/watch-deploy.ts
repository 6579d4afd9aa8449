// Follows a deploy that the managers carry out. Nothing here affects it, so the command can exit at any time.

import type { WeftClient } from "../../api/client/index.ts";
import type { Deploy, DeployProgress, StackChange, Task } from "../../api/index.ts";
import { hasEnded, pendingChanges } from "../../api/status/index.ts";
import { type ErrorCode, isWeftError, stackLabel, systemClock, WeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { interruptibly } from "../framework/interrupt.ts";
import { ExitError } from "../messages/failures.ts";
import { readOnlyHint } from "./mount-notes.ts";
import {
  printLastLogLines,
  progressOf,
  type WaitOptions,
  waitNotices,
  warningsOf,
  withTasks,
} from "./wait-for-services.ts";

/** How long to keep trying while the manager restarts or elects a leader. */
const reconnect = { attempts: 30, delayMs: 1000 } as const;
const outages: readonly ErrorCode[] = ["RESPONSE_LOST", "DAEMON_UNREACHABLE", "SSH_FAILED", "NO_QUORUM"];

/**
 * Calls `submit`, which returns a plan, and follows the deploy that it has started. An empty plan selects the stack's
 * latest deploy. `detach` waits only until the last service is applied. Throws ExitError unless the deploy succeeds.
 */
export async function submitAndWatch(
  context: CliContext,
  stack: string,
  submit: (client: WeftClient) => Promise<readonly StackChange[]>,
  options: WaitOptions,
): Promise<void> {
  const advice = `To follow it, run weft stack watch ${stack}. To cancel it, run weft stack cancel ${stack}`;
  const interrupted = `If the deploy has started, it continues in the background. ${advice}`;
  const { plan, deploy, failed } = await interruptibly(context, interrupted, async (client, signal) => {
    try {
      const plan = await submit(client);
      return {
        plan,
        ...(await watch(context, progressUpdates(client, stack, plan[0]?.Deploy, signal), options)),
      };
    } catch (error) {
      if (!isWeftError(error, "RESPONSE_LOST")) throw error;
      throw new ExitError(1, `lost connection to the manager. ${interrupted}`);
    }
  });
  if (deploy.State === "running")
    return context.print(`${titleOf(deploy)} continues in the background. ${advice}\n`);
  if (deploy.State !== "superseded") await printServiceWarnings(context, deploy, plan);
  if (deploy.State === "succeeded") return context.print(`${titleOf(deploy)} succeeded\n`);
  const log = deploy.FailedTask === undefined ? "" : await printLastLogLines(context, deploy.FailedTask);
  const change = plan.find(({ Kind, Name }) => Kind === "service" && Name === failed);
  const hint = change && readOnlyHint(change, log);
  throw new ExitError(
    1,
    [endingText(deploy), hint, await undoAdvice(context, deploy)].filter(Boolean).join(". "),
  );
}

/** Yields a deploy's progress with its tasks, reconnecting if necessary. Throws RESPONSE_LOST if that fails. */
async function* progressUpdates(
  client: WeftClient,
  stack: string,
  deploy: number | undefined,
  signal: AbortSignal,
) {
  let number = deploy;
  for (let failures = 1; ; failures++) {
    try {
      for await (const update of withTasks(client.deployProgress(stack, { deploy: number }))) {
        [number, failures] = [update[0].Deploy.Number, 0];
        yield update;
      }
    } catch (error) {
      if (!isWeftError(error) || !outages.includes(error.code)) throw error;
      if (failures >= reconnect.attempts)
        throw new WeftError("RESPONSE_LOST", error.message, { cause: error });
    }
    await systemClock.sleep(reconnect.delayMs, signal);
  }
}

/** Shows progress. Returns the deploy's last state, and the service that made it fail. */
async function watch(
  context: CliContext,
  updates: AsyncIterable<readonly [DeployProgress, readonly Task[]]>,
  { detach = false, quiet = false }: WaitOptions,
): Promise<{ readonly deploy: Deploy; readonly failed?: string | undefined }> {
  const showProgress = quiet ? async () => {} : progressOf(context, true);
  const announced = new Set<string>();
  for await (const [progress, all] of updates) {
    const { Deploy: deploy, Services } = progress;
    for (const notice of noticesOf(progress).filter((text) => !announced.has(text))) {
      announced.add(notice);
      await context.print(`${notice}\n`);
    }
    const tasks = all.filter((task) => !hasEnded(task) || task.Changed >= deploy.Started);
    const isWaiting = deploy.Steps.some(
      ({ Kind, Action, IsApplied }) => Kind === "service" && Action !== "removed" && !IsApplied,
    );
    if (deploy.State === "running" && (isWaiting || !detach))
      await showProgress(Services[0], tasks, "pending");
    else {
      const failed = deploy.State === "running" ? undefined : Services[0];
      await showProgress(failed, tasks, failed ? "failed" : "done");
      return { deploy, failed: failed?.Spec.Name };
    }
  }
  throw new WeftError("RESPONSE_LOST", "the manager stopped reporting on the deploy");
}

function noticesOf({ Deploy: deploy, EarlierJobs, Services }: DeployProgress): readonly string[] {
  const { Supersedes } = deploy;
  return [
    ...(Supersedes === undefined
      ? []
      : [`${titleOf(deploy)} takes over from deploy ${Supersedes}, which had not finished`]),
    ...EarlierJobs.map(
      (job) => `Waiting for job ${job} of an earlier deploy. To stop it, run weft service rm ${job}`,
    ),
    ...waitNotices(Services),
  ];
}

function titleOf({ Number: number, RollbackTo }: Deploy): string {
  return RollbackTo === undefined ? `Deploy ${number}` : `Deploy ${number} (rollback to ${RollbackTo})`;
}

/** Says why a deploy did not succeed, and what it has left undone. */
export function endingText(deploy: Deploy): string {
  const { Number: number, State, Message } = deploy;
  const pending = pendingChanges(deploy);
  const before = pending.length === 0 ? "" : ` before it changed ${pending.join(", ")}`;
  if (State === "degraded") return `deploy ${number} made all of its changes, but: ${Message}`;
  const verb = State === "failed" ? State : `was ${State}`;
  return `deploy ${number} ${verb}${before}${Message && `: ${Message}`}`;
}

/** Returns the rollback command, if it would work and undo only this deploy. */
export async function undoAdvice({ client }: CliContext, deploy: Deploy): Promise<string> {
  const { Stack, State, RollbackTo } = deploy;
  if (State === "superseded" || RollbackTo !== undefined) return "";
  // If this deploy changed nothing, a plain rollback would undo an earlier one. An error means there is no advice.
  const history = await client.stackHistory(Stack).catch(() => []);
  const To = history.find((one) => one.Number < deploy.Number && one.IsRollbackTarget)?.Number;
  const plan =
    To === undefined ? [] : await client.rollbackStack(Stack, { To, DryRun: true }).catch(() => []);
  return plan.some(({ Action }) => Action !== "unchanged")
    ? `To undo the deploy, run weft stack rollback ${Stack}`
    : "";
}

/** Prints the warnings that running tasks have revealed. Those about an unchanged service's settings aren't news. */
async function printServiceWarnings(
  context: CliContext,
  { Stack, Steps }: Deploy,
  plan: readonly StackChange[],
) {
  const services = await context.client.services({ filters: { label: [`${stackLabel}=${Stack}`] } });
  const printed = plan.flatMap(({ Warnings = [] }) => Warnings);
  await context.printWarnings(
    services.flatMap((service) => {
      const step = Steps.find(({ Kind, Name }) => Kind === "service" && Name === service.Spec.Name);
      if (!step?.IsApplied || !service.Converged) return [];
      return warningsOf(service, step.Action === "unchanged" ? service.Warnings : printed);
    }),
  );
}
