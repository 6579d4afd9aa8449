/**
 * Sends DNS queries one at a time, pausing for 1 ms after each response. On SIGTERM, prints the latencies in
 * ms as JSON. Uses a blocking receive so that only the kernel and the server are measured.
 * Arguments: the server's IPv4 address and the name to query.
 */
import { setTimeout as delay } from "node:timers/promises";
import { encode, RECURSION_DESIRED } from "dns-packet";
import { isKernelError } from "../../src/linux/kernel/kernel-error.ts";
import * as sys from "../../src/linux/kernel/syscalls.ts";
import type { QueryLatencies } from "./asker.ts";

const pauseMs = 1;
/** A query that takes longer than this counts as lost, as it would for a stub resolver. */
const timeoutMs = 1000;
const [server = "", name = ""] = process.argv.slice(2);

const address = Buffer.alloc(16); // struct sockaddr_in
address.writeUInt16LE(sys.AF_INET, 0);
address.writeUInt16BE(53, 2);
address.set(server.split(".").map(Number), 4);
const fd = sys.socket(sys.AF_INET, sys.SOCK_DGRAM, 0);
sys.connect(fd, address, server);
sys.setReceiveTimeout(fd, timeoutMs);

const latenciesMs: number[] = [];
let lost = 0;
let stopped = false;
process.once("SIGTERM", () => {
  stopped = true;
});

const answer = Buffer.alloc(4096);
for (let id = 0; !stopped; id = (id + 1) & 0xffff) {
  const query = encode({ type: "query", id, flags: RECURSION_DESIRED, questions: [{ name, type: "A" }] });
  const start = performance.now();
  sys.send(fd, query, "send", server);
  try {
    if (answered(id)) latenciesMs.push(performance.now() - start);
    else lost++;
  } catch (error) {
    if (!isKernelError(error, "EINTR")) throw error; // interrupted by SIGTERM
  }
  if (id === 0) console.log("ready");
  await delay(pauseMs);
}
const figures: QueryLatencies = { lost, latenciesMs };
console.log(JSON.stringify(figures));

/** Waits for the response with this ID. Returns false on timeout. */
function answered(id: number): boolean {
  try {
    do sys.recv(fd, answer, 0, server);
    while (answer.readUInt16BE(0) !== id);
    return true;
  } catch (error) {
    if (isKernelError(error, "EAGAIN")) return false;
    throw error;
  }
}
