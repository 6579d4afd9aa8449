import type { z } from "zod";
import type { RequestHead } from "../api/index.ts";

/** A request that managers answer to nodes. The managers' server and the nodes' client both follow from it. */
export interface ManagerRoute<Session, Body = unknown, Answer = unknown> {
  readonly method: "GET" | "POST" | "DELETE";
  /** The path, with at most one `{reference}`. */
  readonly path: string;
  /** It needs limits, because the node may be hostile. */
  readonly body?: z.ZodType<Body>;
  /** The size of the largest body, if it is not the server's usual limit. */
  readonly bodyBytes?: number;
  /** Absent if the request only has to succeed. */
  readonly answer?: z.ZodType<Answer>;
  /** Set for requests that come every second. They share a kept connection, and must do no harm if they arrive twice. */
  readonly isFrequent?: true;
  /** Throws unless the other end may ask. It runs before the body is read. Default: any node of the cluster may ask. */
  admit?(session: Session, head: RequestHead): Promise<void>;
  run(session: Session, body: Body, reference: string): Promise<Answer> | Answer;
}

/** Sends requests to a manager. */
export interface ManagerCaller {
  /** Throws the manager's errors, MANAGER_UNREACHABLE, RESPONSE_LOST and INVALID_RESPONSE. */
  call<Body, Answer>(
    route: ManagerRoute<never, Body, Answer>,
    body?: NoInfer<Body>,
    reference?: string,
  ): Promise<Answer>;
}
