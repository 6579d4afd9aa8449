/**
 * Entry point of the proxy worker thread. It moves permanently into the host network namespace and runs a
 * `ProxyEngine` loop for both sockets and messages, never yielding to Node's event loop until it exits.
 */
import { readSync } from "node:fs";
import { parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import { failedCall, WeftError, type WorkerReply } from "../../core/index.ts";
import { sys } from "../../linux/kernel/index.ts";
import { DescriptorLedger } from "./descriptor-ledger.ts";
import type { ProxyStats } from "./port-proxies.ts";
import { ProxyEngine } from "./proxy-engine.ts";
import type { ProxyRequest, ProxyWorkerStart, ToProxyWorker } from "./proxy-messages.ts";

const port = parentPort;
if (port === null) throw new WeftError("INTERNAL", "proxy-worker must run in a worker thread");
const { netnsPath, limits, wakeFd, exiting, ledger }: ProxyWorkerStart = workerData; // ProxyService always sets it
const counter = Buffer.alloc(8);
let closed = false;

sys.withFd(sys.open(netnsPath, sys.O_RDONLY), (fd) => sys.setns(fd, sys.CLONE_NEWNET, netnsPath));
const descriptors = new DescriptorLedger(ledger);
const engine = new ProxyEngine({ descriptors, limits, now: () => performance.now() });
engine.wakeOn(wakeFd, handleMessages);
post({ kind: "ready" });
while (!closed && Atomics.load(exiting, 0) === 0) engine.step(-1);
port.close();

function post(reply: WorkerReply<ProxyStats | undefined>): void {
  port?.postMessage(reply);
}

function handleMessages(): void {
  readSync(wakeFd, counter);
  while (port !== null && !closed) {
    const received: { message: readonly ToProxyWorker[] } | undefined = receiveMessageOnPort(port);
    if (received === undefined) return;
    for (const request of received.message) respond(request);
  }
}

function respond(request: ToProxyWorker): void {
  const { call } = request;
  try {
    post({ kind: "done", call, result: perform(request) });
  } catch (error) {
    post(failedCall(call, error));
  }
}

function perform(request: ProxyRequest): ProxyStats | undefined {
  switch (request.kind) {
    case "serve":
      engine.serve(request.proxies);
      return undefined;
    case "stop":
      engine.stop(request.ids);
      return undefined;
    case "stats":
      return engine.stats();
    case "close":
      closed = true;
      engine.close();
      return undefined;
  }
}
