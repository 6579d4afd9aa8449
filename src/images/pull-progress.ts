import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { PullProgress } from "../api/index.ts";
import { type Clock, messageOf } from "../core/index.ts";
import type { ImageRecord } from "./image-record.ts";

/** Called when a pull begins a step. `downloads` is the folder in which the step's data arrives. */
export type OnStep = (step: string, downloads?: string) => void;

const reportEveryMs = 200;

/** Runs a pull, and yields how far it is: at each step, and some times a second. The last item has the image or the error. */
export async function* progressOf(
  pull: (onStep: OnStep) => Promise<ImageRecord>,
  clock: Pick<Clock, "sleep">,
): AsyncIterable<PullProgress> {
  const news: PullProgress[] = [];
  let current = { step: "", downloads: "", bytes: 0 };
  let wake = new AbortController();
  const tell = (more: Partial<PullProgress>) => {
    news.push({ Step: current.step, Bytes: current.bytes, ...more });
    wake.abort();
  };
  pull((step, downloads = "") => {
    current = { step, downloads, bytes: 0 };
    tell({});
  }).then(
    ({ id }) => tell({ Id: id }),
    (error: unknown) => tell({ Error: messageOf(error) }),
  );
  for (;;) {
    for (let next = news.shift(); next !== undefined; next = news.shift()) {
      yield next;
      if (next.Id !== undefined || next.Error !== undefined) return;
    }
    wake = new AbortController();
    await clock.sleep(reportEveryMs, wake.signal).catch(() => {}); // there is news
    const bytes = bytesIn(current.downloads);
    if (bytes <= current.bytes || news.length > 0) continue;
    current.bytes = bytes;
    tell({});
  }
}

/** skopeo shows its progress only on a terminal, but it keeps all downloads until the pull's end. */
function bytesIn(folder: string): number {
  try {
    const paths = readdirSync(folder, { recursive: true, encoding: "utf8" });
    return paths
      .map((path) => statSync(join(folder, path)))
      .reduce((sum, one) => sum + (one.isFile() ? one.size : 0), 0);
  } catch {
    return 0; // the step has no downloads, or they have just been removed
  }
}
