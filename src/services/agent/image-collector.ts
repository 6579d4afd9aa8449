import { isManagerAway } from "../../cluster/index.ts";
import { type Pace, runAll } from "../../core/index.ts";
import { canonicalName, type UnusedImage } from "../../images/index.ts";
import { isImageRetained } from "../routes.ts";
import { ownTasks } from "./own-tasks.ts";
import type { TaskContext } from "./task-life.ts";

/** How often a node collects images, and how soon it retries after a failure. */
export const collectionPace: Pace = { pauseMs: 300_000, longestPauseMs: 30_000 };
/** How long an image stays after nothing needs it, so that removing and redeploying a stack does not pull it again. */
const gracePeriodMs = 3_600_000;

type CollectorContext = Pick<TaskContext, "node" | "executor" | "clock" | "pulls">;

/** Removes the images that one executor pulled for tasks once no container, task or service needs them. */
export class ImageCollector {
  readonly #context: CollectorContext;
  /** Monotonic times by image ID. They are not persisted, because a restart merely extends the grace period. */
  #unneededSince = new Map<string, number>();

  constructor(context: CollectorContext) {
    this.#context = context;
  }

  /** Runs one pass. Throws the errors of the executor and the manager. */
  async collect(): Promise<void> {
    const { executor, clock } = this.#context;
    const now = clock.monotonic();
    const unneededSince = new Map<string, number>();
    const removals: (() => Promise<void>)[] = [];
    for (const image of await executor.unusedImages()) {
      if (await this.#isRetained(image)) continue;
      const since = this.#unneededSince.get(image.id) ?? now;
      unneededSince.set(image.id, since);
      if (now - since >= gracePeriodMs) removals.push(() => this.#remove(image, image.names.toSorted()));
    }
    this.#unneededSince = unneededSince;
    await runAll("remove unused images", removals);
  }

  async #isRetained({ names }: UnusedImage): Promise<boolean> {
    const { node } = this.#context;
    if (node.records.member === undefined) return false;
    try {
      for (const Name of names)
        if ((await node.managers.call(isImageRetained, { Name })).Retained) return true;
      return false;
    } catch (error) {
      if (isManagerAway(error)) return true; // only a manager knows what a rollback needs
      throw error;
    }
  }

  /**
   * Takes the pull lock of each name, so that a new task either prevents the removal or pulls the image again after it. The names must
   * be sorted, because the collectors of both executors share the locks.
   */
  async #remove(image: UnusedImage, [name, ...rest]: readonly string[]): Promise<void> {
    const { node, pulls } = this.#context;
    if (name !== undefined) return pulls.run(name, () => this.#remove(image, rest));
    const assigned = ownTasks(node.records).flatMap(({ container }) => container.Command.Image ?? []);
    if (!assigned.some((one) => image.names.includes(canonicalName(one)))) await image.remove();
  }
}
