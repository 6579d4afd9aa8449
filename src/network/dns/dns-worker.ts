/** The DNS worker thread's entry point. Serves the methods of a DnsHost. */
import { setPriority } from "node:os";
import { parentPort } from "node:worker_threads";
import { handleRequests, postToParent, WeftError } from "../../core/index.ts";
import { DnsHost } from "./dns-host.ts";

if (parentPort === null) throw new WeftError("INTERNAL", "dns-worker must run in a worker thread");
const host = new DnsHost((event) => postToParent({ kind: "event", event }));
parentPort.on("message", (requests) => handleRequests(host, requests));
raisePriority();
postToParent({ kind: "ready" });

/**
 * Gives the thread about three times the normal CPU share, since its work is short and latency-sensitive.
 * Falls back to normal priority if not permitted.
 */
function raisePriority(): void {
  try {
    setPriority(0, -5); // on Linux, 0 is the calling thread
  } catch {
    // no CAP_SYS_NICE
  }
}
