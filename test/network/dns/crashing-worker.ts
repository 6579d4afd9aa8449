/**
 * A DNS worker that crashes on the first request that expects a reply. If the worker has already received a
 * one-way message, it takes ownership of the request's sockets before crashing.
 */
import { parentPort } from "node:worker_threads";
import { DnsHost } from "../../../src/network/dns/dns-host.ts";
import type { ToDnsWorker } from "../../../src/network/dns/worker-messages.ts";

const host = new DnsHost();
let takesOver = false;
parentPort?.postMessage({ kind: "ready" });
parentPort?.on("message", (messages: readonly ToDnsWorker[]) => {
  for (const message of messages) {
    if (!("call" in message)) {
      takesOver = true;
      continue;
    }
    if (takesOver && message.kind === "serve") {
      Atomics.store(message.taken, 0, 1);
      void host.serve(message.sandbox, message.fds);
    }
    throw new Error("worker test crash");
  }
});
