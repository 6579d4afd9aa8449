import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { PullProgress } from "../../api/index.ts";
import { type Clock, messageOf } from "../../core/index.ts";
import type { ImageRecord } from "./image-record.ts";

/** Called at the start of each pull step. `downloads` is the directory the step downloads into. */
export type OnStep = (step: string, downloads?: string) => void;

const pollIntervalMs = 200;

/**
 * Runs a pull and yields progress at each step and several times per second. The last item carries the image
 * ID or the error.
 */
export async function* progressOf(
  pull: (onStep: OnStep) => Promise<ImageRecord>,
  clock: Pick<Clock, "sleep">,
): AsyncIterable<PullProgress> {
  const updates: PullProgress[] = [];
  let current = { step: "", downloads: "", bytes: 0 };
  let wake = new AbortController();
  const emit = (more: Partial<PullProgress>) => {
    updates.push({ Step: current.step, Bytes: current.bytes, ...more });
    wake.abort();
  };
  pull((step, downloads = "") => {
    current = { step, downloads, bytes: 0 };
    emit({});
  }).then(
    ({ id }) => emit({ Id: id }),
    (error: unknown) => emit({ Error: messageOf(error) }),
  );
  for (;;) {
    for (let next = updates.shift(); next !== undefined; next = updates.shift()) {
      yield next;
      if (next.Id !== undefined || next.Error !== undefined) return;
    }
    wake = new AbortController();
    await clock.sleep(pollIntervalMs, wake.signal).catch(() => {}); // woken early
    const bytes = bytesIn(current.downloads);
    if (bytes <= current.bytes || updates.length > 0) continue;
    current.bytes = bytes;
    emit({});
  }
}

/** Measures download progress from file sizes, since skopeo only reports progress to a TTY. */
function bytesIn(dir: string): number {
  try {
    const paths = readdirSync(dir, { recursive: true, encoding: "utf8" });
    return paths
      .map((path) => statSync(join(dir, path)))
      .reduce((sum, one) => sum + (one.isFile() ? one.size : 0), 0);
  } catch {
    return 0; // no downloads in this step, or they were just removed
  }
}
