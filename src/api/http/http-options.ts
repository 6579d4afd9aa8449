import type { Socket } from "node:net";

export interface HttpOptions {
  readonly socketPath: string;
  /**
   * Group that owns the socket file; `weft` by default. If the host has no such group, root owns the file.
   */
  readonly group?: string;
  /** A second socket, which serves only what read-only users may see. None by default. */
  readonly readOnly?: { readonly socketPath: string; readonly group: string };
  /** Group database; /etc/group by default. */
  readonly groupFile?: string;
  /** Metrics-only TCP port on 127.0.0.1; 0 picks a free port. Disabled by default. */
  readonly metricsPort?: number | undefined;
  readonly log: HttpLog;
  /** Asks the kernel for a client's UID. Injected because clients load this module on any platform. */
  readonly peerUid: (socket: Socket) => number;
  readonly observe?: Observe;
  readonly limits?: Partial<HttpLimits>;
}

/** The part of a pino logger that the server uses. */
export interface HttpLog {
  debug(fields: Readonly<Record<string, unknown>>, message: string): void;
  info(fields: Readonly<Record<string, unknown>>, message: string): void;
  error(fields: Readonly<Record<string, unknown>>, message: string): void;
}

/** Called after each operation with its outcome (`ok` or an error code) and duration. */
export type Observe = (operation: string, outcome: string, seconds: number) => void;

export interface HttpLimits {
  /** Timeout for the request headers, measured from the first byte or from when the client connects. */
  readonly headersMs: number;
  /** Additional time allowed for the request body. */
  readonly bodyMs: number;
  /** Keep-alive timeout between requests. */
  readonly idleMs: number;
  /** How often the timeouts are checked. */
  readonly checkMs: number;
  readonly bodyBytes: number;
  /** Maximum number of concurrent connections. */
  readonly connections: number;
  /** An idle event stream sends a blank line at this interval. */
  readonly heartbeatMs: number;
  /** How long to delay the response headers while waiting for a stream's first item or error. */
  readonly firstItemMs: number;
  /** How long a connection with unread data stays half-open so that the client can read the response. */
  readonly lingerMs: number;
}

export const defaultLimits: HttpLimits = {
  headersMs: 10_000,
  bodyMs: 30_000,
  idleMs: 5000,
  checkMs: 1000,
  bodyBytes: 1_048_576,
  connections: 1024,
  heartbeatMs: 15_000,
  firstItemMs: 100,
  lingerMs: 1000,
};
