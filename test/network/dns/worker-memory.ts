import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { BroadcastChannel } from "node:worker_threads";

/** The BroadcastChannel on which measured-worker.ts reports its memory usage. */
export const memoryChannel = "weft-dns-memory";

/** Worker memory usage, in bytes. */
export interface WorkerMemory {
  readonly heapUsed: number;
  /** Buffers and other off-heap memory. */
  readonly external: number;
}

/** A DNS worker script that supports {@link measureMemory}. */
export const measuredWorker = new URL("./measured-worker.ts", import.meta.url);

/** Returns worker memory usage and process RSS after a garbage collection in both threads. */
export async function measureMemory(): Promise<WorkerMemory & { readonly rss: number }> {
  setFlagsFromString("--expose-gc");
  const collectGarbage = runInNewContext("gc") as () => void; // defined by --expose-gc
  const channel = new BroadcastChannel(memoryChannel);
  try {
    const report = new Promise<WorkerMemory>((resolve) => {
      channel.onmessage = ({ data }) => resolve(data);
    });
    channel.postMessage("measure");
    const memory = await report;
    collectGarbage();
    return { ...memory, rss: process.memoryUsage.rss() };
  } finally {
    channel.close();
  }
}
