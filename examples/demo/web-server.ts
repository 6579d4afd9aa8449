// A web server that replies with the client's address. Usage: node web-server.ts PORT GREETING
import { createServer } from "node:http";

const [port = "80", greeting = "hello"] = process.argv.slice(2);
const server = createServer((request, response) => {
  response.end(`${greeting}; you are ${request.socket.remoteAddress}`);
});
server.listen(Number(port), "::", () => console.log("listening"));

// PID 1 in a PID namespace ignores SIGTERM unless it installs a handler.
process.on("SIGTERM", () => process.exit(0));
