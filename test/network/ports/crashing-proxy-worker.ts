/** A proxy worker that crashes on any request other than "serve", without closing its sockets. */
import { readSync } from "node:fs";
import { parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import { handleRequests, postToParent, type WorkerRequest } from "../../../src/core/index.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { DescriptorLedger } from "../../../src/network/ports/descriptor-ledger.ts";
import { ProxyEngine } from "../../../src/network/ports/proxy-engine.ts";
import type { ProxyWorkerStart } from "../../../src/network/ports/proxy-thread.ts";

const { netnsPath, limits, wakeFd, ledger }: ProxyWorkerStart = workerData; // set by startProxyThread
const netns = sys.open(netnsPath, sys.O_RDONLY);
sys.setns(netns, sys.CLONE_NEWNET, netnsPath);
sys.close(netns);
const engine = new ProxyEngine({
  descriptors: new DescriptorLedger(ledger),
  limits,
  now: () => performance.now(),
});

engine.wakeOn(wakeFd, () => {
  readSync(wakeFd, Buffer.alloc(8));
  const received: { message: readonly WorkerRequest<ProxyEngine>[] } | undefined =
    parentPort === null ? undefined : receiveMessageOnPort(parentPort);
  for (const request of received?.message ?? []) {
    if (request.invocation[0] !== "serve") throw new Error("worker test crash");
    handleRequests(engine, [request]);
  }
});
postToParent({ kind: "ready" });
for (;;) engine.step(-1);
