import type { Socket } from "node:dgram";
import { decode, encode, RECURSION_DESIRED } from "dns-packet";
import { bindUdp } from "../../test/network/ports/netns-sockets.ts";
import { namedNetns } from "../../test/support/named-netns.ts";
import { ownNetns, runProgram } from "../../test/support/peers/programs.ts";
import type { Command, OverlayHosts } from "./hosts.ts";

const intervalMs = 1;
const timeoutMs = 60_000;

/**
 * Starts a container on the first host and returns two durations in ms: until the `run` command exits, and
 * until the container's name resolves on the second host. Removes the container afterward.
 */
export async function startTimes(
  { clientNetns, commands: { run, remove } }: OverlayHosts,
  name: string,
): Promise<{ readonly returned: number; readonly answered: number }> {
  await using socket = await bindUdp(namedNetns("client", clientNetns), "127.0.0.1");
  const start = performance.now();
  const returned = execute(run(name)).then(() => performance.now() - start);
  const answered = firstAnswer(socket, name).then(() => performance.now() - start);
  const times = { returned: await returned, answered: await answered };
  await execute(remove(name));
  return times;
}

async function execute([program, ...args]: Command): Promise<void> {
  await runProgram(ownNetns, program, args);
}

/** Polls the container's embedded DNS server until `name` resolves. */
function firstAnswer(socket: Socket, name: string): Promise<void> {
  const query = encode({ type: "query", flags: RECURSION_DESIRED, questions: [{ name, type: "A" }] });
  return new Promise((resolve, reject) => {
    const poller = setInterval(() => socket.send(query, 53, "127.0.0.11"), intervalMs);
    const timer = setTimeout(() => reject(new Error(`no answer for ${name} in ${timeoutMs} ms`)), timeoutMs);
    socket.on("message", (message) => {
      if (decode(message).answers?.some(({ type }) => type === "A")) resolve();
    });
    socket.once("close", () => {
      clearInterval(poller);
      clearTimeout(timer);
    });
  });
}
