/**
 * A DNS worker that crashes on the first request that expects a reply. If the worker has already received a
 * one-way message, it takes ownership of the request's sockets before crashing.
 */
import { parentPort } from "node:worker_threads";
import { handleRequests, postToParent, type WorkerRequest } from "../../../src/core/index.ts";
import { DnsHost } from "../../../src/network/dns/dns-host.ts";

const host = new DnsHost(() => {});
let takesOver = false;
postToParent({ kind: "ready" });
parentPort?.on("message", (requests: readonly WorkerRequest<DnsHost>[]) => {
  for (const { invocation, call } of requests) {
    if (call === undefined) {
      takesOver = true;
      continue;
    }
    if (takesOver) handleRequests(host, [{ invocation }]);
    throw new Error("worker test crash");
  }
});
