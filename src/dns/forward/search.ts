import { answerRecords } from "../answer-records.ts";
import { belowWeftDomain, encodeName, readName } from "../name.ts";
import { rcode } from "../protocol.ts";
import { copyQuery } from "../query.ts";
import { asksForBareName } from "../resolver.ts";
import type { Forward, ForwardRequest, Reply } from "../responder.ts";
import { answerLimit, encodeAnswer } from "../response.ts";

/** Length of the type and the class, which follow the name of a question. */
const fixedBytes = 4;

/**
 * Returns a function that forwards queries as `forward` does, and also looks for names without a dot in the domains of
 * `search`.
 *
 * C libraries do not agree on `ndots:0`, which is weft's default so that sandboxes find each other first. If such a name
 * is not found, glibc tries the search domains, and musl does not. With the search here, it does not matter.
 */
export function withSearch(forward: Forward, search: readonly string[]): Forward {
  const domains = search.flatMap((domain) => encodeName(domain) ?? []);
  if (domains.length === 0) return forward;
  return (request) =>
    asksForBareName(request.query.question) ? searched(forward, request, domains) : forward(request);
}

/**
 * Forwards a query for the name itself, and then for the name in each domain, until one has an answer. In a domain, an
 * existing name without an address is an answer too. Otherwise musl would take the missing IPv6 address for a missing
 * name.
 */
async function searched(
  forward: Forward,
  request: ForwardRequest,
  domains: readonly Uint8Array[],
): Promise<Reply> {
  const query = copyQuery(request.query);
  const { type, bytes: asked } = query.question;
  const reply = await forward({ ...request, query });
  if (reply === undefined || recordsOf(reply, type).length > 0) return reply;
  const [label, fixed] = [asked.subarray(0, -fixedBytes - 1), asked.subarray(-fixedBytes)];
  for (const domain of domains) {
    const bytes = Buffer.concat([label, domain, fixed]);
    const name = readName(bytes, 0);
    if (name === undefined) continue; // too long
    if (belowWeftDomain(name.key) !== undefined) continue; // the host's server may know the names of other networks
    const question = { name: name.key, type, bytes };
    const found = await forward({ query: { ...query, question }, transport: "tcp" }); // so that it is not truncated
    if (found === undefined) return undefined;
    if (((found[3] ?? 0) & 0xf) !== rcode.NOERROR) continue;
    const answer = {
      kind: "answer",
      rcode: rcode.NOERROR,
      authoritative: false,
      canonicalName: bytes.subarray(0, name.end),
      records: recordsOf(found, type),
    } as const;
    return encodeAnswer(query, answer, answerLimit(query, request.transport));
  }
  return reply;
}

/** Returns the data of the answers of a type in a valid response. */
function recordsOf(message: Uint8Array, type: number): readonly Uint8Array[] {
  return answerRecords(message).flatMap((record) => (record.type === type ? [record.data] : []));
}
