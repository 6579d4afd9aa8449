export type Protocol = "tcp" | "udp" | "icmp";

/** A DNS query and the server to send it to. */
export interface DnsQuery {
  readonly name: string;
  readonly type: "A" | "AAAA" | "PTR";
  readonly transport: "udp" | "tcp";
  readonly server: string;
}

export interface DnsResult {
  /** For example, `NOERROR` or `NXDOMAIN`. */
  readonly rcode: string;
  /** The addresses or names, sorted. */
  readonly data: readonly string[];
}

/** A connectivity check that times out after `ms`. */
export interface ReachRequest {
  readonly protocol: Protocol;
  readonly address: string;
  /** TCP or UDP port. Defaults to {@link agentPort}. */
  readonly port?: number;
  readonly ms: number;
}

/** The agent's RPCs, with their argument and response types. */
export interface AgentCalls {
  /** Connects to another agent. Returns the source address that the peer saw, or the failure reason. */
  reach: {
    readonly args: ReachRequest;
    readonly result: { readonly seen: string } | { readonly failed: string };
  };
  /** Lists the source addresses that have contacted this agent since the previous call. */
  heard: { readonly args: Record<string, never>; readonly result: readonly string[] };
  /** Queries a DNS server directly. */
  query: { readonly args: DnsQuery; readonly result: DnsResult };
  /** Resolves a name with getaddrinfo. Returns the sorted addresses or an error code. */
  lookup: { readonly args: { readonly name: string }; readonly result: readonly string[] | string };
  read: { readonly args: { readonly path: string }; readonly result: string };
}

export type AgentCall = keyof AgentCalls;

/** A request to an agent, sent as one line of JSON. */
export type AgentRequest = {
  [Call in AgentCall]: { readonly id: number; readonly call: Call; readonly args: AgentCalls[Call]["args"] };
}[AgentCall];

/** A response from an agent, sent as one line of JSON. */
export interface AgentReply {
  readonly id: number;
  readonly result?: unknown;
  /** Set if the call threw. */
  readonly error?: string;
}

/** The TCP and UDP port that every agent listens on. */
export const agentPort = 7777;
