/** A DNS worker that crashes when asked to flush its cache. */
import { parentPort } from "node:worker_threads";
import "../../../src/network/dns/dns-worker.ts";
import type { ToDnsWorker } from "../../../src/network/dns/worker-messages.ts";

parentPort?.on("message", (messages: readonly ToDnsWorker[]) => {
  if (messages.some(({ kind }) => kind === "flush-cache")) throw new Error("worker test crash");
});
