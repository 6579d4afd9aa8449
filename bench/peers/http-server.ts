/**
 * Benchmark web server that returns a fixed two-byte body. It uses raw TCP because node:http would be the
 * bottleneck.
 */
import { createServer } from "node:net";

const response = (headers: string) => Buffer.from(`HTTP/1.1 200 OK\r\n${headers}Content-Length: 2\r\n\r\nok`);
const [keepAlive, last] = [response(""), response("Connection: close\r\n")];

createServer({ noDelay: true }, (socket) => {
  socket.on("error", () => {}); // wrk drops its connections when the run ends
  // wrk sends each request in a single write and doesn't pipeline.
  socket.on("data", (request) => {
    if (request.includes("Connection: close")) socket.end(last);
    else socket.write(keepAlive);
  });
}).listen(Number(process.argv[2]), () => console.log("listening"));
