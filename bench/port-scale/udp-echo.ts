/** UDP echo server. Takes the port as its only argument. */
import { createSocket } from "node:dgram";

const socket = createSocket("udp4");
socket.on("message", (message, { port, address }) => socket.send(message, port, address));
socket.bind(Number(process.argv[2]), () => console.log("listening"));
