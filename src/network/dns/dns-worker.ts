/** The DNS worker thread's entry point. Dispatches messages to a DnsHost and posts the results. */
import { setPriority } from "node:os";
import { parentPort } from "node:worker_threads";
import { failedCall, WeftError, type WorkerCall, type WorkerReply } from "../../core/index.ts";
import { DnsHost, type DnsStats } from "./dns-host.ts";
import type { DnsChange, DnsRequest, LookupEvent, ToDnsWorker } from "./worker-messages.ts";

const port = parentPort;
if (port === null) throw new WeftError("INTERNAL", "dns-worker must run in a worker thread");
/** Lookups that are waiting for an acknowledgment from the main thread, keyed by event ID. */
const pendingAcks = new Map<number, () => void>();
let lastEventId = 0;
const host = new DnsHost(
  (lookup) =>
    new Promise((resolve) => {
      pendingAcks.set(++lastEventId, resolve);
      post({ kind: "event", event: { number: lastEventId, lookup } });
    }),
);

port.on("message", (messages: readonly ToDnsWorker[]) => {
  for (const message of messages) {
    if ("call" in message) void respond(message);
    else change(message);
  }
});
raisePriority();
post({ kind: "ready" });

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

function post(reply: WorkerReply<DnsStats | undefined, LookupEvent>): void {
  port?.postMessage(reply);
}

function change(change: DnsChange): void {
  switch (change.kind) {
    case "view":
      host.view(change.sandbox, change.config);
      break;
    case "forward":
      host.forward(change.sandbox, change.forwarding);
      break;
    case "restrict":
      host.restrict(change.sandbox, change.rules);
      break;
    case "opened":
      pendingAcks.get(change.number)?.();
      pendingAcks.delete(change.number);
      break;
    case "flush-cache":
      host.flushCache();
      break;
    case "publish":
      host.publish(change.network, change.endpoint, change.publication);
      break;
    case "withdraw":
      host.withdraw(change.network, change.endpoint);
      break;
  }
}

async function respond(request: WorkerCall<DnsRequest>): Promise<void> {
  const { call } = request;
  try {
    post({ kind: "done", call, result: await perform(request) });
  } catch (error) {
    post(failedCall(call, error));
  }
}

async function perform(request: DnsRequest): Promise<DnsStats | undefined> {
  switch (request.kind) {
    case "serve":
      Atomics.store(request.taken, 0, 1);
      await host.serve(request.sandbox, request.fds);
      return undefined;
    case "stop":
      await host.stop(request.sandbox);
      return undefined;
    case "flush":
      return undefined; // all earlier messages have been handled
    case "stats":
      return host.stats();
    case "close":
      await host.close();
      return undefined;
  }
}
