/** Monotonic counters since the DNS service started. */
export interface DnsCounters {
  /** Messages received over UDP, valid or not. */
  udpMessages: number;
  /** Messages received over TCP, valid or not. */
  tcpMessages: number;
  /**
   * Messages left unanswered: responses, messages shorter than two bytes, messages over the limits, and those
   * whose answer could not be sent.
   */
  dropped: number;
  /** Responses indexed by the low four bits of RCODE: index 0 is NOERROR, index 3 is NXDOMAIN. */
  readonly replies: number[];
  /** Accepted TCP connections. */
  connections: number;
  /** TCP connections refused because of file descriptor exhaustion or the host-wide connection limit. */
  connectionsRefused: number;
  /**
   * TCP connections that were closed because they were idle, sent an oversized query, or had to make room for
   * newer ones.
   */
  connectionsCut: number;
  /** Messages that made the resolver throw, which is always a bug. The client gets SERVFAIL. */
  failures: number;
  /** Queries passed to the forwarder because the name is not on the sandbox's networks. */
  forwarded: number;
  /** Forwarded queries that were answered from the cache. */
  cacheHits: number;
  /** Forwarded queries that were coalesced with an identical in-flight lookup. */
  deduplicated: number;
  /** Client queries rejected and upstream queries skipped because a limit was reached. */
  limited: number;
  /** Queries sent to upstream servers, over UDP and TCP. */
  upstreamQueries: number;
  /** Upstream queries sent over TCP because of truncation or suspected spoofing. */
  upstreamOverTcp: number;
  /** Queries that an upstream server did not answer in time. */
  upstreamTimeouts: number;
  /** The number of times an upstream server was marked down. See `UpstreamStatus`. */
  serversDown: number;
  /** Messages from an upstream server's address that did not match the query. */
  strayAnswers: number;
}

export function newCounters(): DnsCounters {
  return {
    udpMessages: 0,
    tcpMessages: 0,
    dropped: 0,
    replies: new Array<number>(16).fill(0),
    connections: 0,
    connectionsRefused: 0,
    connectionsCut: 0,
    failures: 0,
    forwarded: 0,
    cacheHits: 0,
    deduplicated: 0,
    limited: 0,
    upstreamQueries: 0,
    upstreamOverTcp: 0,
    upstreamTimeouts: 0,
    serversDown: 0,
    strayAnswers: 0,
  };
}
