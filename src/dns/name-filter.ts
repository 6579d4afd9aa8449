import { addressFromBytes, type Id, type IpAddress, matchesName } from "../core/index.ts";
import { answerRecords } from "./answer-records.ts";
import type { UpstreamServer } from "./forward/upstream-server.ts";
import { rcode, recordType } from "./protocol.ts";
import { copyQuery } from "./query.ts";
import type { Forward, ForwardRequest, Reply } from "./responder.ts";
import { encodeRefusal } from "./response.ts";

/** Which names of the outside a sandbox may look up. The resolver asks from the host, so no rule in the kernel sees these queries. */
export interface NameRules {
  /** The addresses of these names are opened before the sandbox gets them; see matchesName(). */
  readonly patterns: readonly string[];
  /** What happens to a query for another name. It waits while the sandbox's labels are unknown. */
  readonly others: "forward" | "forward and report" | "refuse" | "wait";
  /** They replace the sandbox's own upstream servers. */
  readonly servers?: readonly UpstreamServer[] | undefined;
}

/** A name of the outside that a sandbox has asked for. */
export interface NameLookup {
  readonly sandbox: Id;
  readonly name: string;
  /** Undefined if the query was refused. */
  readonly addresses: readonly IpAddress[] | undefined;
  /** How many refusals of this sandbox were not reported before this lookup. */
  readonly lost: number;
}

/** The dependencies of a {@link NameFilter}. */
export interface NameFilterInit {
  readonly sandbox: Id;
  /** Resolves when the addresses are open. Never rejects. */
  readonly report: (lookup: NameLookup) => Promise<void>;
  /** Returns the time in ms from a monotonic clock. */
  readonly now: () => number;
}

/** Each report is work for the daemon's main thread. So a sandbox gets only so many in each period, and none twice. */
const reports = { most: 500, periodMs: 5000 } as const;
/** The most addresses of an answer that are opened, and the most queries that wait for a sandbox's labels. */
const most = { addresses: 64, waiting: 32 } as const;
/** A client must not keep an address for longer than it stays open. */
const longestTtlSeconds = 900;

/** Holds one sandbox's queries to its {@link NameRules}. */
export class NameFilter {
  readonly #init: NameFilterInit;
  #rules: NameRules;
  readonly #waiting: (() => void)[] = [];
  /** The reports of this period. */
  readonly #reported = new Map<string, Promise<void>>();
  #periodEnd = 0;
  #lost = 0;

  constructor(init: NameFilterInit, rules: NameRules) {
    this.#init = init;
    this.#rules = rules;
  }

  get rules(): NameRules {
    return this.#rules;
  }

  /** Replaces the rules. The waiting queries go on with the new ones. */
  set(rules: NameRules): void {
    this.#rules = rules;
    this.#reported.clear();
    for (const resume of this.#waiting.splice(0)) resume();
  }

  /** Answers a query by `forward`, if the rules allow its name. */
  async answer({ query: borrowed, transport }: ForwardRequest, forward: Forward): Promise<Reply> {
    const query = copyQuery(borrowed);
    const { name } = query.question;
    while (this.#rules.others === "wait") {
      if (this.#waiting.length >= most.waiting) return undefined; // the client asks again
      await new Promise<void>((resume) => this.#waiting.push(resume));
    }

    const { patterns, others } = this.#rules;
    const isNamed = patterns.some((pattern) => matchesName(pattern, name));
    if (!isNamed && others === "refuse") {
      if (this.#report(name, undefined) === undefined) this.#lost++;
      return encodeRefusal(query, rcode.NXDOMAIN); // after REFUSED, musl would not try its next search domain
    }

    const reply = await forward({ query, transport });
    if (reply === undefined || (!isNamed && others === "forward")) return reply;
    const addresses = takeAddresses(reply);
    const opened = addresses.length === 0 ? Promise.resolve() : this.#report(name, addresses);
    if (!isNamed) return reply;
    return opened === undefined ? encodeRefusal(query, rcode.SERVFAIL) : opened.then(() => reply);
  }

  /** Returns undefined if the sandbox has used up its reports. */
  #report(name: string, addresses: NameLookup["addresses"]): Promise<void> | undefined {
    const { sandbox, report, now } = this.#init;
    if (now() >= this.#periodEnd) {
      this.#reported.clear();
      this.#periodEnd = now() + reports.periodMs;
    }
    const key = `${name} ${addresses}`;
    // Refusals get only half of the reports, so that a program that asks for forbidden names still gets the allowed ones.
    const limit = addresses === undefined ? reports.most / 2 : reports.most;
    if (!this.#reported.has(key) && this.#reported.size < limit) {
      this.#reported.set(key, report({ sandbox, name, addresses, lost: this.#lost }));
      this.#lost = 0;
    }
    return this.#reported.get(key);
  }
}

/** Returns the addresses in a response, and lowers their TTLs in it. */
function takeAddresses(reply: Uint8Array): readonly IpAddress[] {
  const view = new DataView(reply.buffer, reply.byteOffset, reply.length);
  const lengths: Partial<Record<number, number>> = { [recordType.A]: 4, [recordType.AAAA]: 16 };
  const records = answerRecords(reply).filter(({ type, data }) => lengths[type] === data.length);
  for (const { ttlOffset } of records)
    view.setUint32(ttlOffset, Math.min(view.getUint32(ttlOffset), longestTtlSeconds));
  return records
    .slice(0, most.addresses)
    .map(({ data }) => addressFromBytes(data))
    .sort();
}
