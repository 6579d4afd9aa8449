/** Options of the HTTP server. */
export interface HttpOptions {
  /** Path of the Unix socket, or the descriptor of a socket that already listens, as systemd passes it. */
  readonly listen: { readonly socketPath: string } | { readonly fd: number };
  /** Permission bits of the socket file; 0660 by default. */
  readonly mode?: number;
  /** Group that owns the socket file; `weft` by default. If the host has no such group, root owns the file. */
  readonly group?: string;
  /** File in which groups are looked up; /etc/group by default. */
  readonly groupFile?: string;
  /** TCP port at 127.0.0.1 that serves only metrics; 0 for any free port. No port is opened when not given. */
  readonly metricsPort?: number | undefined;
  readonly log: HttpLog;
  readonly observe?: Observe;
  readonly limits?: Partial<HttpLimits>;
}

/** The part of a pino logger that the server uses. */
export interface HttpLog {
  debug(fields: Readonly<Record<string, unknown>>, message: string): void;
  error(fields: Readonly<Record<string, unknown>>, message: string): void;
}

/** Called after an operation with its outcome, `ok` or an error code, and its duration. */
export type Observe = (operation: string, outcome: string, seconds: number) => void;

/** Limits for the clients of the server. Times are in ms. */
export interface HttpLimits {
  /** Time for the head of a request, from its first byte or from the start of the connection. */
  readonly headersMs: number;
  /** Further time for the body of the request. */
  readonly bodyMs: number;
  /** How long a connection stays open for a further request. */
  readonly idleMs: number;
  /** Interval between two checks of these times. */
  readonly checkMs: number;
  /** The largest request body, in bytes. */
  readonly bodyBytes: number;
  /** The most connections at a time. Further ones are refused. */
  readonly connections: number;
  /** A stream of events sends an empty line after this time without an event. */
  readonly heartbeatMs: number;
  /** The longest wait for a stream's first item or error before the head of the answer is sent. */
  readonly firstItemMs: number;
  /** How long a connection with unread data stays half open, so that the client can read the answer. */
  readonly lingerMs: number;
}

/** The default limits of the daemon. */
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
