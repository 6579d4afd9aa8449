/** A proxy worker that crashes on any request other than "serve", without closing its sockets. */
import { readSync } from "node:fs";
import { parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { DescriptorLedger } from "../../../src/network/ports/descriptor-ledger.ts";
import { ProxyEngine } from "../../../src/network/ports/proxy-engine.ts";
import type { ProxyWorkerStart, ToProxyWorker } from "../../../src/network/ports/proxy-messages.ts";

const { netnsPath, limits, wakeFd, ledger }: ProxyWorkerStart = workerData; // ProxyService always sets it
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
  const received: { message: readonly ToProxyWorker[] } | undefined =
    parentPort === null ? undefined : receiveMessageOnPort(parentPort);
  for (const request of received?.message ?? []) {
    if (request.kind !== "serve") throw new Error("worker test crash");
    engine.serve(request.proxies);
    parentPort?.postMessage({ kind: "done", call: request.call });
  }
});
parentPort?.postMessage({ kind: "ready" });
for (;;) engine.step(-1);
