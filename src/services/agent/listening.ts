import { createReadStream } from "node:fs";
import { text } from "node:stream/consumers";

/** Whether programs listen on all of these TCP ports in the network namespace of a process. False if the process has ended. */
export async function isListening(pid: number, ports: readonly number[]): Promise<boolean> {
  if (ports.length === 0) return true;
  // The kernel lists listening sockets first. The sandbox decides how long the rest is, so the rest is not read.
  const beginningOf = (file: string) =>
    text(createReadStream(`/proc/${pid}/net/${file}`, { end: 65_535 })).catch(() => ""); // the process has ended
  const sockets = (await beginningOf("tcp")) + (await beginningOf("tcp6"));
  // Each line has the local address with its port, the remote address, and the state. 0A is TCP_LISTEN.
  const open = Array.from(sockets.matchAll(/:([0-9A-F]{4}) \S+ 0A /g), ([, port = ""]) =>
    Number.parseInt(port, 16),
  );
  return ports.every((port) => open.includes(port));
}
