/** The name to query. Every server resolves it to a single IPv4 address. */
export const knownName = "web";

/** A running DNS server to benchmark. */
export interface DnsTarget {
  /** Label in the results table. */
  readonly name: string;
  /** Path of the network namespace to send queries from. */
  readonly netns: string;
  /** Server address as seen from `netns`. The port is always 53. */
  readonly server: string;
}
