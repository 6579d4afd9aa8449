import type { IpAddress } from "../../../core/index.ts";
import type { DnsQuery, TracedLookup } from "../protocol/rpcs.ts";
import type { TraceFailure } from "./trace-context.ts";

/** A query that makes clients stall or fail. */
export interface QueryFailure {
  readonly failure: TraceFailure;
  /** A server that sent no response, and whether the query left from the source's host. */
  readonly silent?: {
    readonly address: IpAddress;
    readonly protocol: "udp" | "tcp";
    readonly isFromHost: boolean;
  };
}

const outcomes: Readonly<Record<DnsQuery["kind"], string>> = {
  addresses: "returned addresses for",
  none: "returned NXDOMAIN for",
  empty: "returned an empty answer to",
  failed: "returned an error (such as SERVFAIL or REFUSED) for",
  silent: "did not answer",
  unreachable: "did not answer",
  truncated: "truncated its UDP response and did not answer the TCP retry of",
};

/** Whether the server gave a definitive answer, so libc doesn't try the next server. */
export function isAnswered({ kind }: DnsQuery): boolean {
  return kind === "addresses" || kind === "none" || kind === "empty";
}

/** Whether clients wait for a timeout. */
export function stalls({ kind }: DnsQuery): boolean {
  return kind === "silent" || kind === "truncated";
}

/**
 * Returns the first query that stalls, or else the first that makes musl give up: an error from every server,
 * NXDOMAIN for only one address family, or a name without addresses before the one that resolves (musl:
 * src/network/lookup_name.c).
 */
export function firstFailedQuery(queries: readonly DnsQuery[]): DnsQuery | undefined {
  const answer = queries.find(({ kind }) => kind === "addresses");
  const endsSearch = (query: DnsQuery) => {
    if (query.kind === "none") return query.name === answer?.name;
    if (query.kind === "empty") return answer !== undefined && query.name !== answer.name;
    return !isAnsweredIn(queries, query);
  };
  return queries.find(stalls) ?? queries.find(endsSearch);
}

/** Whether any server answered the same question. */
export function isAnsweredIn(queries: readonly DnsQuery[], { name, family }: DnsQuery): boolean {
  return queries.some((one) => one.name === name && one.family === family && isAnswered(one));
}

export function describeQuery({ server, name, family, kind }: DnsQuery): string {
  return `DNS server ${server} ${outcomes[kind]} the ${family === 4 ? "A" : "AAAA"} query for ${name}`;
}

/** Explains a failed query. Blames the upstream servers if they also fail when queried directly. */
export function explainQuery(source: string, to: string, lookup: TracedLookup, seen: DnsQuery): QueryFailure {
  const { upstream = [], addresses, queries, forwardsFrom } = lookup;
  // The embedded resolver's own search makes a bare name wait for a stalled search domain.
  const inSearch =
    !seen.name.includes(".") && upstream.some(isAnswered)
      ? queries.find((one) => stalls(one) && one.name !== to)
      : undefined;
  const forwarded = isAnswered(seen) || !upstream.some(isAnswered) ? upstream[0] : undefined;
  const query = forwarded ?? inSearch ?? seen;
  const isSilent = stalls(query) || query.kind === "unreachable";
  const effect =
    addresses.length > 0 && isSilent ? `stall or fail when resolving ${to}` : `cannot resolve ${to}`;
  const clients = addresses.length > 0 && !isSilent ? "Clients that use musl (Alpine)" : "Clients";
  const answersExactName = [...queries, ...upstream].some(
    (one) =>
      one.name === to &&
      one.family === query.family &&
      isAnswered(one) &&
      (inSearch || one.server === seen.server),
  );
  const isDomainAtFault = query.name !== to && answersExactName;
  const failure: TraceFailure = {
    cause: "dns-error",
    verdict: `${clients} in ${source} ${effect}: ${forwarded ? "upstream " : ""}${describeQuery(query)}.`,
    advice: isDomainAtFault
      ? `Fix or remove search domain ${query.name.slice(to.length + 1)} (--dns-search or /etc/resolv.conf).`
      : "Fix the DNS server or the path to it, or use another one (--dns or /etc/resolv.conf).",
  };
  if (!isSilent || isDomainAtFault) return { failure };
  const protocol = query.kind === "truncated" ? "tcp" : "udp";
  const isFromHost = forwarded !== undefined && forwardsFrom === "host";
  return { failure, silent: { address: query.server, protocol, isFromHost } };
}
