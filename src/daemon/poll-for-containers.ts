import type { Job } from "../core/index.ts";
import type { Controller } from "../network/cnm/index.ts";

/**
 * Runs `work` every `delayMs` while the host has sandboxes, and not at all otherwise. `work` may resolve with a
 * different delay for the next run, in ms.
 */
export function pollForContainers(
  controller: Pick<Controller, "sandboxes" | "watchSandboxes">,
  job: Job,
  delayMs: number,
  work: () => Promise<unknown>,
): void {
  /** Undefined after a change, so that only then are the sandboxes listed. */
  let isNeeded: boolean | undefined;
  const unsubscribe = controller.watchSandboxes(() => {
    if (isNeeded === false) job.wake();
    isNeeded = undefined;
  });
  job.group.signal.addEventListener("abort", unsubscribe);
  void job.whenWoken({ delayMs }, async () => {
    const requested = await work();
    isNeeded ??= controller.sandboxes().length > 0;
    if (isNeeded) job.runAgainIn(typeof requested === "number" ? requested : delayMs);
  });
}
