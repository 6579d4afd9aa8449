import { isManagerUnavailable } from "../../cluster/index.ts";
import { canonicalName, type UnusedImage } from "../../containers/images/index.ts";
import { type JobSchedule, runAll } from "../../core/index.ts";
import { isImageRetained } from "../manager/routes.ts";
import { localTasks } from "./local-tasks.ts";
import type { TaskContext } from "./task-runner.ts";

/** The image garbage collection interval, and the maximum retry delay after a failure. */
export const collectionSchedule: JobSchedule = { delayMs: 300_000, maxDelayMs: 30_000 };
/** How long to keep an unused image, so that redeploying a removed stack does not pull it again. */
const gracePeriodMs = 3_600_000;

type CollectorContext = Pick<TaskContext, "node" | "clock" | "pulls"> & {
  /** An executor, or the store of shipped images. */
  readonly images: Pick<TaskContext["executor"], "unusedImages">;
};

/** Garbage-collects images that an executor pulled once no container, task or service needs them. */
export class ImageCollector {
  readonly #context: CollectorContext;
  /** When each image became unused (monotonic). Not persisted: a restart just extends the grace period. */
  #unneededSince = new Map<string, number>();

  constructor(context: CollectorContext) {
    this.#context = context;
  }

  /** Runs one collection pass. Propagates executor and manager errors. */
  async collect(): Promise<void> {
    const { images, clock } = this.#context;
    const now = clock.monotonic();
    const unneededSince = new Map<string, number>();
    const removals: (() => Promise<void>)[] = [];
    for (const image of await images.unusedImages()) {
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
      if (isManagerUnavailable(error)) return true; // only a manager knows what a rollback needs
      throw error;
    }
  }

  /**
   * Takes the pull lock for each name, so that a new task either prevents the removal or re-pulls the image
   * afterward. The names must be sorted to avoid a deadlock, because all collectors share the
   * locks.
   */
  async #remove(image: UnusedImage, [name, ...rest]: readonly string[]): Promise<void> {
    const { node, pulls } = this.#context;
    if (name !== undefined) return pulls.run(name, () => this.#remove(image, rest));
    const assigned = localTasks(node.records).flatMap(({ container }) => container.Command.Image ?? []);
    if (!assigned.some((one) => image.names.includes(canonicalName(one)))) await image.remove();
  }
}
