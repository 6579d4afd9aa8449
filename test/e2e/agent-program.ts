// A test agent that runs inside a namespace. Its TCP and UDP server replies with each client's source
// address. It also runs requests from stdin, one JSON object per line, and exits on EOF.
import { spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { createInterface } from "node:readline";
import {
  type AgentCalls,
  type AgentReply,
  type AgentRequest,
  agentPort,
  type ReachRequest,
} from "./agent-protocol.ts";
import { queryName } from "./dns-query.ts";

type Result<Call extends keyof AgentCalls> = AgentCalls[Call]["result"];

const clients = new Set<string>();

function recordClient(address: string | undefined): string {
  const plain = (address ?? "").replace(/^::ffff:/, "");
  clients.add(plain);
  return plain;
}

async function serve(): Promise<void> {
  const tcp = createServer((socket) => {
    socket.on("error", () => {}); // the client gave up
    socket.end(recordClient(socket.remoteAddress));
  });
  const udp = createSocket("udp6");
  udp.on("message", (_message, { address, port }) => {
    udp.send(recordClient(address), port, address, () => {}); // treat a send error as packet loss
  });
  tcp.listen(agentPort, "::");
  udp.bind(agentPort, "::");
  await Promise.all([once(tcp, "listening"), once(udp, "listening")]);
}

function reach(request: ReachRequest): Promise<Result<"reach">> {
  const probes = { tcp: reachByTcp, udp: reachByUdp, icmp: reachByPing };
  return probes[request.protocol](request);
}

function reachByTcp({ address, port = agentPort, ms }: ReachRequest): Promise<Result<"reach">> {
  return new Promise((resolve) => {
    let seen = "";
    const socket = connect({ host: address, port });
    const timer = setTimeout(() => finish({ failed: "timeout" }), ms);
    const finish = (result: Result<"reach">) => {
      clearTimeout(timer);
      socket.destroy();
      resolve(result);
    };
    socket.setEncoding("utf8").on("data", (text: string) => {
      seen += text;
    });
    socket.on("end", () => finish({ seen }));
    socket.on("error", (error) => finish({ failed: codeOf(error) }));
  });
}

/** Retransmits until it gets a reply or times out, like any UDP client. */
function reachByUdp({ address, port = agentPort, ms }: ReachRequest): Promise<Result<"reach">> {
  return new Promise((resolve) => {
    const socket = createSocket(address.includes(":") ? "udp6" : "udp4");
    const timers: NodeJS.Timeout[] = [];
    const finish = (result: Result<"reach">) => {
      for (const timer of timers) clearInterval(timer);
      socket.close();
      resolve(result);
    };
    socket.on("error", (error) => finish({ failed: codeOf(error) }));
    socket.on("message", (message) => finish({ seen: message.toString() }));
    // Use the event instead of a callback, which would also fire on failure.
    socket.connect(port, address);
    socket.once("connect", () => {
      const send = () => socket.send("hello", () => {}); // failures arrive as socket errors
      timers.push(
        setInterval(send, 100),
        setTimeout(() => finish({ failed: "timeout" }), ms),
      );
      send();
    });
  });
}

async function reachByPing({ address, ms }: ReachRequest): Promise<Result<"reach">> {
  const seconds = String(Math.ceil(ms / 1000));
  const ping = spawn("busybox", ["ping", "-c", "1", "-W", seconds, address], { stdio: "ignore" });
  const timer = setTimeout(() => ping.kill("SIGKILL"), ms);
  await once(ping, "exit");
  clearTimeout(timer);
  return ping.exitCode === 0 ? { seen: "" } : { failed: ping.exitCode === null ? "timeout" : "no reply" };
}

async function lookUp(name: string): Promise<Result<"lookup">> {
  try {
    return (await lookup(name, { all: true })).map(({ address }) => address).sort();
  } catch (error) {
    return codeOf(error);
  }
}

function takeClients(): readonly string[] {
  const sources = [...clients].sort();
  clients.clear();
  return sources;
}

function codeOf(error: unknown): string {
  return error instanceof Error && "code" in error ? String(error.code) : String(error);
}

async function handle(request: AgentRequest): Promise<unknown> {
  switch (request.call) {
    case "reach":
      return reach(request.args);
    case "heard":
      return takeClients();
    case "query":
      return queryName(request.args);
    case "lookup":
      return lookUp(request.args.name);
    case "read":
      return readFileSync(request.args.path, "utf8");
  }
}

function reply(line: AgentReply): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}

await serve();
const lines = createInterface({ input: process.stdin });
lines.on("line", (line) => {
  const request = JSON.parse(line) as AgentRequest; // sent by test/e2e/agent.ts
  handle(request).then(
    (result) => reply({ id: request.id, result }),
    (error: unknown) => reply({ id: request.id, error: String(error) }),
  );
});
lines.once("close", () => process.exit(0));
reply({ id: 0 });
