/** Serves HTTP on connections inherited from timer.c. The arguments are their file descriptors. */
import { createServer } from "node:http";
import { Socket } from "node:net";

const server = createServer({ keepAliveTimeout: 0 }, (_request, response) => response.end("ok"));
for (const fd of process.argv.slice(2)) server.emit("connection", new Socket({ fd: Number(fd) }));
