import { weftDomain } from "../core/index.ts";
import { belowWeftDomain, encodeName, type NameKey } from "./name.ts";
import type { NameView } from "./name-view.ts";
import { type Rcode, rcode, recordType } from "./protocol.ts";
import type { Question } from "./query.ts";
import { addressOfReverseName, isPrivateReverseName } from "./reverse-name.ts";

/**
 * TTL of weft's own records, in seconds. It is short because a restarted container may have a new address at once.
 * Docker uses 600 s (moby: daemon/libnetwork/resolver.go, respTTL), so its clients may use a dead address for minutes.
 */
export const ttlSeconds = 5;

/** Returns a random integer from 0 up to, but not including, `bound`. */
export type RandomBelow = (bound: number) => number;

/** The contents of a response. All records have the type of the question. */
export interface Answer {
  readonly kind: "answer";
  readonly rcode: Rcode;
  /** The AA flag: whether this server is authoritative for the name. */
  readonly authoritative: boolean;
  /** The name that the question's name stands for, as in a message. Without it, the records belong to the question's. */
  readonly canonicalName?: Uint8Array;
  /** The data of each record. */
  readonly records: readonly Uint8Array[];
}

/** An answer, or "unknown" if the sandbox's networks do not know the name and upstream servers may. */
export type Resolution = Answer | { readonly kind: "unknown" };

const unknown: Resolution = { kind: "unknown" };
/**
 * The answer for a name that exists but has no record of the wanted type. It contains no SOA record, so clients do not
 * cache it (RFC 2308 §2.2).
 */
const noData: Answer = { kind: "answer", rcode: rcode.NOERROR, authoritative: true, records: [] };
const noSuchName: Answer = { kind: "answer", rcode: rcode.NXDOMAIN, authoritative: true, records: [] };
const serverFailure: Answer = { kind: "answer", rcode: rcode.SERVFAIL, authoritative: false, records: [] };

/**
 * Answers a question from the sandbox's view. A and AAAA answers contain all addresses in random order, PTR answers one
 * name. The answer has no records if the name exists but has no address of the wanted family or no record of the wanted
 * type, and for SRV queries below an existing name.
 *
 * No name of weft's domain is left to upstream servers. The host's server may know the names of networks that the sandbox is not on.
 */
export function resolve(question: Question, view: NameView, random: RandomBelow): Resolution {
  const { name, type } = question;
  const family = type === recordType.AAAA ? 6 : 4;
  const addresses = view.addresses(name, family);
  if (addresses !== undefined) return addressAnswer(addresses, type, random);
  if (name.endsWith(".arpa")) return resolvePointer(name, type, view);
  if (type === recordType.SRV && isServiceOfKnownName(name, view)) return noData;
  if (name === weftDomain) return noData;
  const scoped = belowWeftDomain(name);
  if (scoped === undefined) return unknown;
  // After NXDOMAIN for a network's own name, a cache may deny all names below it (RFC 8020).
  return view.isNetwork(scoped) ? noData : noSuchName;
}

/**
 * Matches `_port._proto.name` (RFC 2782). Docker also accepts the name without underscores (moby:
 * daemon/libnetwork/network.go, ResolveService).
 */
const serviceName = /^[^.]+\._?(?:tcp|udp|sctp)\.(.+)$/s;

/**
 * Whether `name` is a service name below the name of an endpoint. Upstream servers cannot know such a service. There
 * are no SRV records here either, because endpoints do not publish their ports by name.
 */
function isServiceOfKnownName(name: NameKey, view: NameView): boolean {
  const owner = serviceName.exec(name)?.[1];
  return owner !== undefined && view.addresses(owner, 4) !== undefined;
}

/** Whether the question asks for the addresses of a name without a dot. The root does not count as such a name. */
export function asksForBareName({ name, type }: Question): boolean {
  return (type === recordType.A || type === recordType.AAAA) && name !== "" && !name.includes(".");
}

/**
 * Answers a query for an unknown name if there are no upstream servers. The answer is NXDOMAIN for names that only weft
 * could know: names without a dot, names under a network's name, and reverse names of private addresses. Otherwise it
 * is SERVFAIL. The root always exists, so it does not count as a name without a dot.
 */
export function resolveUnknown(name: NameKey, view: NameView): Answer {
  const ours = (name !== "" && !name.includes(".")) || view.underNetwork(name) || isPrivateReverseName(name);
  return ours ? noSuchName : serverFailure;
}

function addressAnswer(addresses: readonly Uint8Array[], type: number, random: RandomBelow): Answer {
  const wanted = type === recordType.A || type === recordType.AAAA;
  return wanted && addresses.length > 0 ? positive(shuffled(addresses, random)) : noData;
}

function resolvePointer(name: NameKey, type: number, view: NameView): Resolution {
  const address = addressOfReverseName(name);
  const pointers = address === undefined ? [] : view.pointers(address);
  if (pointers.length === 0) return unknown;
  if (type !== recordType.PTR) return noData;
  for (const pointer of pointers) {
    // The name may be too long together with the network's name. Then the shorter name is used.
    const data = encodeName(pointer);
    if (data !== undefined) return positive([data]);
  }
  return noData;
}

function positive(records: readonly Uint8Array[]): Answer {
  return { kind: "answer", rcode: rcode.NOERROR, authoritative: true, records };
}

/** Returns a copy of `values` in random order (Fisher-Yates shuffle). */
function shuffled<T>(values: readonly T[], random: RandomBelow): readonly T[] {
  if (values.length < 2) return values;
  const result = [...values];
  for (let i = result.length - 1; i > 0; i--) {
    const j = random(i + 1);
    const [a, b] = [result[i], result[j]];
    if (a === undefined || b === undefined) break; // never: both indices are in range
    result[i] = b;
    result[j] = a;
  }
  return result;
}
