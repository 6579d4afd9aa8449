import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { fileURLToPath } from "node:url";
import {
  type AgentCall,
  type AgentCalls,
  type AgentReply,
  agentPort,
  type DnsQuery,
  type DnsResult,
  type Protocol,
} from "./agent-protocol.ts";

/** The command line that starts a test agent. See test/e2e/agent-program.ts. */
export const agentCommand: readonly string[] = [
  process.execPath,
  fileURLToPath(new URL("./agent-program.ts", import.meta.url)),
];

/** Timeout for connections that should succeed. Only a failing test waits this long. */
const timeoutMs = 30_000;
/** How long to wait before concluding that a target is unreachable. */
const unreachableMs = 500;

export interface AgentProcess {
  readonly stdin: Writable;
  readonly stdout: Readable;
  readonly exited: Promise<unknown>;
}

interface PendingCall {
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: Error) => void;
}

/** Client for a test agent: a helper process that checks connectivity and DNS inside a namespace. */
export class Agent {
  readonly #process: AgentProcess;
  readonly #waiting = new Map<number, PendingCall>();
  #lastId = 0;
  #ended = false;

  private constructor(process: AgentProcess) {
    this.#process = process;
    const lines = createInterface({ input: process.stdout });
    lines.on("line", (line) => this.#onReply(JSON.parse(line) as AgentReply)); // from agent-program.ts
    lines.once("close", () => {
      this.#ended = true;
      for (const { reject } of this.#waiting.values()) reject(new Error("the agent has ended"));
    });
  }

  /** Resolves once the agent's server is listening. */
  static async start(process: AgentProcess): Promise<Agent> {
    const agent = new Agent(process);
    await new Promise<unknown>((resolve, reject) => agent.#waiting.set(0, { resolve, reject }));
    return agent;
  }

  async ask<Call extends AgentCall>(
    call: Call,
    args: AgentCalls[Call]["args"],
  ): Promise<AgentCalls[Call]["result"]> {
    if (this.#ended) throw new Error("the agent has ended");
    const id = ++this.#lastId;
    const result = new Promise<unknown>((resolve, reject) => this.#waiting.set(id, { resolve, reject }));
    this.#process.stdin.write(`${JSON.stringify({ id, call, args })}\n`);
    return (await result) as AgentCalls[Call]["result"]; // agent-program.ts returns the matching type
  }

  /** Connects to the agent at `address` and returns the source IP seen there. Throws on failure. */
  async reach(address: string, protocol: Protocol = "tcp", port = agentPort): Promise<string> {
    const result = await this.ask("reach", { address, protocol, port, ms: timeoutMs });
    if ("failed" in result) throw new Error(`${address} was not reached by ${protocol}: ${result.failed}`);
    return result.seen;
  }

  /** Returns why the agent at `address` is unreachable, or undefined if it is reachable. */
  async unreached(
    address: string,
    protocol: Protocol = "tcp",
    port = agentPort,
  ): Promise<string | undefined> {
    const result = await this.ask("reach", { address, protocol, port, ms: unreachableMs });
    return "failed" in result ? result.failed : undefined;
  }

  /** Queries the sandbox's embedded DNS resolver. */
  name(
    name: string,
    type: DnsQuery["type"] = "A",
    transport: DnsQuery["transport"] = "udp",
  ): Promise<DnsResult> {
    return this.ask("query", { name, type, transport, server: "127.0.0.11" });
  }

  /** Stops the agent and waits for it to exit and for its pipes to close. */
  async end(): Promise<void> {
    const { stdin, stdout, exited } = this.#process;
    stdin.end();
    await exited;
    for (const stream of [stdin, stdout]) {
      if (stream.closed) continue;
      const closed = once(stream, "close");
      stream.destroy();
      await closed;
    }
  }

  #onReply({ id, result, error }: AgentReply): void {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    if (error === undefined) waiting?.resolve(result);
    else waiting?.reject(new Error(error));
  }
}

/** Wraps a child process that was spawned with piped stdin and stdout. */
export function agentProcessOf(child: ChildProcess): AgentProcess {
  const { stdin, stdout } = child;
  if (stdin === null || stdout === null) throw new Error("an agent needs pipes");
  return { stdin, stdout, exited: once(child, "exit") };
}
