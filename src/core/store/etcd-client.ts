import { once } from "node:events";
import { Agent, type IncomingMessage, request } from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { z } from "zod";
import { messageOf, WeftError } from "../index.ts";

/** An etcd key-value pair, in base64. Numbers are decimal strings and empty fields are omitted. */
const EtcdEntry = z.object({
  key: z.string(),
  value: z.string().optional(),
  /** Number of times the key has been written. */
  version: z.string().optional(),
  mod_revision: z.string(),
  lease: z.string().optional(),
});
export type EtcdEntry = z.infer<typeof EtcdEntry>;

/** An etcd cluster member. A learner replicates data but does not vote. */
const EtcdMember = z.object({
  ID: z.string(),
  peerURLs: z.array(z.string()).readonly(),
  isLearner: z.boolean().optional(),
});
export type EtcdMember = z.infer<typeof EtcdMember>;

/** An alarm raised by one member. It applies to the whole cluster until it is disarmed. */
const EtcdAlarm = z.object({ memberID: z.string().optional(), alarm: z.string() });

/** The gRPC status codes that weft acts on (grpc.io/docs/guides/status-codes). */
export const grpcStatus = { resourceExhausted: 8, outOfRange: 11 } as const;

const responses = {
  "kv/range": z.object({
    header: z.object({ revision: z.string() }),
    kvs: z.array(EtcdEntry).readonly().optional(),
    /** Set if the range has more entries than the request's limit. */
    more: z.boolean().optional(),
  }),
  "kv/txn": z.object({ succeeded: z.boolean().optional() }),
  "kv/compaction": z.unknown(),
  "maintenance/status": z.object({ errors: z.array(z.string()).readonly().optional() }),
  "maintenance/alarm": z.object({ alarms: z.array(EtcdAlarm).readonly().optional() }),
  "maintenance/defragment": z.unknown(),
  "lease/grant": z.object({ ID: z.string() }),
  "lease/keepalive": z.object({ result: z.object({ TTL: z.string().optional() }) }),
  "lease/revoke": z.unknown(),
  "cluster/member/list": z.object({
    header: z.object({ member_id: z.string() }),
    members: z.array(EtcdMember).readonly(),
  }),
  "cluster/member/add": z.object({ member: EtcdMember }),
  "cluster/member/promote": z.unknown(),
  "cluster/member/update": z.unknown(),
  "cluster/member/remove": z.unknown(),
};

/** The etcd endpoints that weft calls, and the response fields it reads. */
export type EtcdResponses = { readonly [Path in keyof typeof responses]: z.infer<(typeof responses)[Path]> };
const schemas: { readonly [Path in keyof EtcdResponses]: z.ZodType<EtcdResponses[Path]> } = responses;

/** A watch response. One commit's events are never split. An entry with no value is a deletion. */
const EtcdWatchResponse = z.object({
  events: z
    .array(z.object({ kv: EtcdEntry }))
    .readonly()
    .optional(),
  /** Set if the requested revisions have been compacted. */
  compact_revision: z.string().optional(),
});
export type EtcdWatchResponse = z.infer<typeof EtcdWatchResponse>;

/** Encodes a key or value as base64 for etcd's JSON API. */
export function toEtcd(plain: string): string {
  return Buffer.from(plain).toString("base64");
}

/** Builds the error for an etcd that rejects writes because of a NOSPACE alarm. */
export function etcdFull(cause?: unknown): WeftError {
  return new WeftError(
    "ETCD_FULL",
    "etcd has reached its storage quota (NOSPACE), so the cluster cannot accept changes. Free up disk space on the managers so that weft can defragment it. If that does not help, run weft cluster backup, stop weft on the other managers, and run weft cluster restore (see docs/guides/managers.md)",
    { cause },
  );
}

/** Client for etcd's JSON gateway (etcd.io/docs/v3.4/dev-guide/api_grpc_gateway) over a Unix socket. */
export class EtcdClient {
  readonly #socketPath: string;
  readonly #agent = new Agent({ keepAlive: true });

  constructor(socketPath: string) {
    this.#socketPath = socketPath;
  }

  /**
   * Throws ETCD_FULL, or STORE after `timeoutMs` or on any other etcd error, with the gRPC code in
   * `details.status`. The call may still have taken effect.
   */
  async call<Path extends keyof EtcdResponses>(
    path: Path,
    body: object = {},
    timeoutMs = 5000,
  ): Promise<EtcdResponses[Path]> {
    let status: unknown;
    try {
      const response = JSON.parse(await text(await this.#send(path, body, AbortSignal.timeout(timeoutMs))));
      status = response.code;
      const failure = response.message ?? response.error?.message;
      if (failure !== undefined) throw new Error(failure);
      return schemas[path].parse(response);
    } catch (cause) {
      // etcd uses the same code when it is overloaded, so check for the alarm.
      const mayBeFull = status === grpcStatus.resourceExhausted && !path.startsWith("maintenance/");
      if (mayBeFull && (await this.spaceAlarms()).length > 0) throw etcdFull(cause);
      throw new WeftError("STORE", `etcd request ${path} failed: ${messageOf(cause)}`, {
        cause,
        details: { status },
      });
    }
  }

  /** Lists the active NOSPACE alarms. Throws STORE. */
  async spaceAlarms(): Promise<readonly z.infer<typeof EtcdAlarm>[]> {
    // The status is a local read, while listing alarms costs a Raft commit.
    const { errors = [] } = await this.call("maintenance/status");
    if (errors.length === 0) return [];
    const { alarms = [] } = await this.call("maintenance/alarm", { action: "GET" });
    return alarms.filter(({ alarm }) => alarm === "NOSPACE");
  }

  /** Yields changes. Returns or throws when `signal` aborts or the connection drops. */
  async *watch(create_request: object, signal: AbortSignal): AsyncIterable<EtcdWatchResponse> {
    const response = await this.#send("watch", { create_request }, signal);
    try {
      for await (const line of createInterface(response)) {
        const { result } = JSON.parse(line);
        if (result === undefined) return;
        yield EtcdWatchResponse.parse(result);
      }
    } finally {
      response.on("error", () => {}).destroy(); // the consumer has already seen any error
    }
  }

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
    outgoing.on("error", () => {}); // errors after the headers surface on the response body
    const [response] = await once(outgoing.end(JSON.stringify(body)), "response");
    return response;
  }
}
