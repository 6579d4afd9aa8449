/** A DNS worker that crashes when asked to flush its cache. */
import { parentPort } from "node:worker_threads";
import "../../../src/network/dns/dns-worker.ts";
import type { WorkerRequest } from "../../../src/core/index.ts";
import type { DnsHost } from "../../../src/network/dns/dns-host.ts";

parentPort?.on("message", (messages: readonly WorkerRequest<DnsHost>[]) => {
  if (messages.some(({ invocation: [name] }) => name === "flushCache")) throw new Error("worker test crash");
});
