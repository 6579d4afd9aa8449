// A client that keeps opening connections, and a server that replies late. The client never sends data, so a
// connection stalls if conntrack mistakes the server for the client.
//
//   slow-requests-program.ts          runs the server, which finishes its replies after a line on stdin
//   slow-requests-program.ts ADDRESS  runs the client, which stops connecting after a line on stdin
//
// Both print a line when they are ready. The client exits once it has received every reply.

import { once } from "node:events";
import { connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

const port = 5432;
const maxConnections = 3000;
const signaled = once(process.stdin, "data");

function serve(): void {
  let accepted = 0;
  const server = createServer({ allowHalfOpen: true }, async (socket) => {
    // Spread the first bytes out, so that some are sent during each step of a policy change.
    await sleep(2 ** (accepted++ % 9));
    socket.write("header");
    await signaled;
    socket.end("body");
  });
  server.listen(port, () => console.log("ready"));
}

async function request(address: string): Promise<void> {
  for (let opened = 0; opened < maxConnections; opened++) {
    const socket = connect(port, address).resume();
    await once(socket, "connect");
    if (opened % 2 === 0) socket.end();
    if (opened === 10) console.log("ready");
    if (await Promise.race([signaled, sleep(1)])) return;
  }
}

const [address] = process.argv.slice(2);
if (address === undefined) serve();
else await request(address);
