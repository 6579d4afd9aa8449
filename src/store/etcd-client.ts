import { once } from "node:events";
import { Agent, type IncomingMessage, request } from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { messageOf, WeftError } from "../core/index.ts";

/** An entry of etcd. Keys and values are in base64, and numbers are decimal texts. etcd leaves out empty fields. */
export interface EtcdEntry {
  readonly key: string;
  readonly value?: string;
  /** How often the key was written. */
  readonly version?: string;
  readonly mod_revision: string;
  readonly lease?: string;
}

/** A member of an etcd cluster. A learner copies the entries, but does not vote. */
export interface EtcdMember {
  readonly ID: string;
  readonly peerURLs: readonly string[];
  readonly isLearner?: boolean;
}

/** The calls that weft makes, each with the part of its answer that weft reads. */
export interface EtcdAnswers {
  "kv/range": { readonly header: { readonly revision: string }; readonly kvs?: readonly EtcdEntry[] };
  "kv/txn": { readonly succeeded?: boolean };
  "lease/grant": { readonly ID: string };
  "lease/keepalive": { readonly result: { readonly TTL?: string } };
  "lease/revoke": unknown;
  "cluster/member/list": {
    readonly header: { readonly member_id: string };
    readonly members: readonly EtcdMember[];
  };
  "cluster/member/add": { readonly member: EtcdMember };
  "cluster/member/promote": unknown;
  "cluster/member/update": unknown;
  "cluster/member/remove": unknown;
}

/** A message of a watch. The events of one commit are never divided. An entry without a value was deleted. */
export interface EtcdNews {
  readonly events?: readonly { readonly kv: EtcdEntry }[];
  /** Set if etcd has forgotten the commits that were asked for. */
  readonly compact_revision?: string;
}

/** Returns a key or a value as etcd's JSON has it. */
export function toEtcd(plain: string): string {
  return Buffer.from(plain).toString("base64");
}

/** Calls the JSON gateway of etcd (etcd.io/docs/v3.4/dev-guide/api_grpc_gateway) on a Unix socket. */
export class EtcdClient {
  readonly #socketPath: string;
  readonly #agent = new Agent({ keepAlive: true });

  constructor(socketPath: string) {
    this.#socketPath = socketPath;
  }

  /** Throws STORE if etcd refuses the call or does not answer within `timeoutMs`. The call may still take effect then. */
  async call<Path extends keyof EtcdAnswers>(
    path: Path,
    body: object = {},
    timeoutMs = 5000,
  ): Promise<EtcdAnswers[Path]> {
    try {
      const answer = JSON.parse(await text(await this.#send(path, body, AbortSignal.timeout(timeoutMs))));
      const refusal = answer.message ?? answer.error?.message;
      if (refusal !== undefined) throw new Error(refusal);
      return answer;
    } catch (cause) {
      throw new WeftError("STORE", `etcd failed at ${path}: ${messageOf(cause)}`, { cause });
    }
  }

  /** Yields changes until `signal` fires or the connection breaks. Then it ends or throws. */
  async *watch(create_request: object, signal: AbortSignal): AsyncIterable<EtcdNews> {
    const answer = await this.#send("watch", { create_request }, signal);
    try {
      for await (const line of createInterface(answer)) {
        const { result } = JSON.parse(line);
        if (result === undefined) return;
        yield result;
      }
    } finally {
      answer.on("error", () => {}).destroy();
    }
  }

  /** Closes all connections. */
  close(): void {
    this.#agent.destroy();
  }

  async #send(path: string, body: object, signal: AbortSignal): Promise<IncomingMessage> {
    const outgoing = request({
      socketPath: this.#socketPath,
      agent: this.#agent,
      method: "POST",
      path: `/v3/${path}`,
      signal,
    });
    outgoing.on("error", () => {}); // errors after the answer's head reach the reader of its body
    const [answer] = await once(outgoing.end(JSON.stringify(body)), "response");
    return answer;
  }
}
