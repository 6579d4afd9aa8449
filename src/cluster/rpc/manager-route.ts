import type { z } from "zod";
import { type ErrorCode, isWeftError, WeftError } from "../../core/index.ts";

/** Defines a node-to-manager RPC. It must be idempotent, because nodes retry. */
export interface ManagerRoute<Request, Body = unknown, Result = unknown> {
  /** Must be unique across all features. */
  readonly name: string;
  /** Request schema. It must set size limits, because nodes are untrusted. */
  readonly body?: z.ZodType<Body>;
  /** Overrides the server's default maximum body size. */
  readonly bodyBytes?: number;
  /** Response schema. Omitted if the RPC returns nothing. */
  readonly response?: z.ZodType<Result>;
  /** If the manager is slow to respond, the node also tries the next one. Only for cheap, urgent calls. */
  readonly isHedged?: true;
  /** Followers forward the call to the leader. Set it on frequent writes, since concurrent commits conflict. */
  readonly prefersLeader?: true;
  /** Restricts the route to managers. By default any node may call it. */
  readonly isForManagers?: true;
  /** Works between any two protocol versions, so its messages may only gain optional fields. */
  readonly isFrozen?: true;
  run(request: Request, body: Body, reference: string): Promise<Result> | Result;
}

export interface ManagerCaller {
  /** Throws the manager's errors, MANAGER_UNREACHABLE, RESPONSE_LOST and INVALID_RESPONSE. */
  call<Body, Result>(
    route: ManagerRoute<never, Body, Result>,
    body?: NoInfer<Body>,
    reference?: string,
  ): Promise<Result>;
}

/** Whether an error means the manager is unavailable, so a retry or another manager may succeed. */
export function isManagerUnavailable(error: unknown): boolean {
  return isWeftError(error) && unavailableCodes.includes(error.code);
}

const unavailableCodes: readonly ErrorCode[] = [
  "MANAGER_UNREACHABLE",
  "RESPONSE_LOST",
  "NO_QUORUM",
  "NOT_A_MANAGER",
  "INCOMPATIBLE_PEER",
];

export function notAManager(node: string): WeftError {
  return new WeftError("NOT_A_MANAGER", `this operation requires a manager, but node ${node} is a worker`);
}
