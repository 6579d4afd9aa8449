import type { z } from "zod";
import type { RequestHead } from "../../api/index.ts";

/** Defines a node-to-manager RPC. Both the server and the client are derived from it. */
export interface ManagerRoute<Session, Body = unknown, Result = unknown> {
  readonly method: "GET" | "POST" | "DELETE";
  /** The path, with at most one `{reference}`. */
  readonly path: string;
  /** Request schema. It must set size limits, because nodes are untrusted. */
  readonly body?: z.ZodType<Body>;
  /** Overrides the server's default maximum body size. */
  readonly bodyBytes?: number;
  /** Response schema. Omitted if the RPC returns nothing. */
  readonly response?: z.ZodType<Result>;
  /** Marks RPCs sent every second. They share a keep-alive connection and must be idempotent. */
  readonly isFrequent?: true;
  /** Authorizes the caller before the body is read, or throws. By default any node is allowed. */
  authorize?(session: Session, head: RequestHead): Promise<void>;
  run(session: Session, body: Body, reference: string): Promise<Result> | Result;
}

export interface ManagerCaller {
  /** Throws the manager's errors, MANAGER_UNREACHABLE, RESPONSE_LOST and INVALID_RESPONSE. */
  call<Body, Result>(
    route: ManagerRoute<never, Body, Result>,
    body?: NoInfer<Body>,
    reference?: string,
  ): Promise<Result>;
}
