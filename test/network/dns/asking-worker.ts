/** Sends a DNS query, stores the response length in shared memory and wakes the waiting thread. */
import { createSocket } from "node:dgram";
import { parentPort } from "node:worker_threads";

export interface QueryRequest {
  readonly port: number;
  readonly query: Uint8Array;
  readonly answered: Int32Array;
}

const socket = createSocket("udp4");
socket.bind(0, "127.0.0.1", () => parentPort?.postMessage("ready"));
parentPort?.on("message", ({ port, query, answered }: QueryRequest) => {
  socket.once("message", (reply) => {
    Atomics.store(answered, 0, reply.length);
    Atomics.notify(answered, 0);
    socket.close();
    parentPort?.close();
  });
  socket.send(query, port, "127.0.0.1");
});
