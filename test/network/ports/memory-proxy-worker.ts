/** A proxy worker that only records its proxies. It runs Node's event loop, so it needs no wake-up. */
import { parentPort, workerData } from "node:worker_threads";
import { handleRequests, postToParent } from "../../../src/core/index.ts";
import { MemoryPortProxies } from "./memory-port-proxies.ts";

class TestProxies extends MemoryPortProxies {
  ids(): string[] {
    return [...this.served.keys()];
  }

  /** Crashes the thread, if sent as a one-way message. */
  fail(): void {
    throw new Error("worker test crash");
  }
}

export type { TestProxies };

const proxies = new TestProxies();
await proxies.serve(workerData);
parentPort?.on("message", (requests) => handleRequests(proxies, requests));
postToParent({ kind: "ready" });
