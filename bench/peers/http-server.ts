/**
 * Benchmark web server that returns a fixed two-byte body. It uses raw TCP because node:http would be the
 * bottleneck.
 */
import { createServer } from "node:net";

const answer = (more: string) => Buffer.from(`HTTP/1.1 200 OK\r\n${more}Content-Length: 2\r\n\r\nok`);
const [kept, last] = [answer(""), answer("Connection: close\r\n")];

createServer({ noDelay: true }, (socket) => {
  socket.on("error", () => {}); // wrk drops its connections when the run ends
  // wrk sends each request in a single write and doesn't pipeline.
  socket.on("data", (request) => {
    if (request.includes("Connection: close")) socket.end(last);
    else socket.write(kept);
  });
}).listen(Number(process.argv[2]), () => console.log("listening"));
