/** UDP echo client that prints round trips per second. Arguments: address, port, seconds. */
import { createSocket } from "node:dgram";

const [address = "", port = "", seconds = ""] = process.argv.slice(2);
const inFlight = 32;
/** If no reply arrives within this interval, the in-flight datagrams are presumed lost and resent. */
const timeoutMs = 100;

const socket = createSocket("udp4");
const datagram = Buffer.alloc(32);
let returned = 0;
let before = 0;

const fill = () => {
  for (let i = 0; i < inFlight; i++) socket.send(datagram);
};

socket.on("message", () => {
  returned++;
  socket.send(datagram);
});
socket.connect(Number(port), address, () => {
  const start = performance.now();
  fill();
  const retry = setInterval(() => {
    if (returned === before) fill();
    before = returned;
  }, timeoutMs);
  setTimeout(() => {
    clearInterval(retry);
    socket.close();
    console.log(returned / ((performance.now() - start) / 1000));
  }, Number(seconds) * 1000);
});
