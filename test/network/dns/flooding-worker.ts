/** Floods a sandbox's resolver over UDP until `stop` is set. */
import { workerData } from "node:worker_threads";
import { openUdpTo } from "../../../src/linux/kernel/sockets.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { resolver } from "./sandbox-client.ts";

export interface FloodOptions {
  readonly netnsPath: string;
  /** Sent round-robin, with a new query ID each time. */
  readonly messages: readonly Uint8Array[];
  /** Shared flag. A nonzero value stops the worker. */
  readonly stop: Int32Array;
}

const { netnsPath, messages, stop }: FloodOptions = workerData; // always set
const fd = openUdpTo(netnsPath, resolver);
const copies = messages.map((message) => Buffer.from(message));
for (let id = 0; Atomics.load(stop, 0) === 0; id++) {
  const message = copies[id % copies.length];
  if (message === undefined) break;
  message.writeUInt16BE(id & 0xffff, 0);
  sys.send(fd, message, "send", "resolver"); // messages are lost when the buffer is full
}
sys.close(fd);
