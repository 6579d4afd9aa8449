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
  /** TCP connections refused because of file descriptor exhaustion or the host-wide connection limit. */
  connectionsRefused: number;
  /**
   * TCP connections that were closed because they were idle, sent an oversized query, or had to make room for
   * newer ones.
   */
  connectionsCut: number;
  /** Messages that made the resolver throw, which is always a bug. The client gets SERVFAIL. */
  failures: number;
}

export function newCounters(): DnsCounters {
  return {
    udpMessages: 0,
    tcpMessages: 0,
    dropped: 0,
    replies: new Array<number>(16).fill(0),
    connectionsRefused: 0,
    connectionsCut: 0,
    failures: 0,
  };
}
