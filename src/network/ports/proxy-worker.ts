/**
 * Entry point of the proxy worker thread. It moves permanently into the host network namespace and runs a
 * `ProxyEngine` loop for both sockets and messages, never yielding to Node's event loop until it exits.
 */
import { readSync } from "node:fs";
import { parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import { handleRequests, postToParent, WeftError } from "../../core/index.ts";
import { sys } from "../../linux/kernel/index.ts";
import { DescriptorLedger } from "./descriptor-ledger.ts";
import { ProxyEngine } from "./proxy-engine.ts";
import type { ProxyWorkerStart } from "./proxy-thread.ts";

const port = parentPort;
if (port === null) throw new WeftError("INTERNAL", "proxy-worker must run in a worker thread");
const { netnsPath, proxies, limits, wakeFd, exiting, ledger }: ProxyWorkerStart = workerData; // set by startProxyThread
const counter = Buffer.alloc(8);

{
  using netns = sys.own(sys.open(netnsPath, sys.O_RDONLY));
  sys.setns(netns.fd, sys.CLONE_NEWNET, netnsPath);
}
const descriptors = new DescriptorLedger(ledger);
const engine = new ProxyEngine({ descriptors, limits, now: () => performance.now() });
engine.serve(proxies);
engine.wakeOn(wakeFd, () => {
  readSync(wakeFd, counter);
  for (let batch = receiveMessageOnPort(port); batch !== undefined; batch = receiveMessageOnPort(port))
    handleRequests(engine, batch.message);
});
postToParent({ kind: "ready" });
while (!engine.isClosed && Atomics.load(exiting, 0) === 0) engine.step(-1);
port.close();
