import type { Flow, FlowReport } from "../../api/index.ts";
import type {
  Connection,
  Controller,
  Judge,
  JudgedEnd,
  Judgement,
  Refusal,
  ScopedPolicies,
} from "../../cnm/index.ts";
import { type Clock, timeText } from "../../core/index.ts";
import { endView, flowView, type HostnameOf } from "./flow-view.ts";

export interface SamplerParts {
  readonly controller: Pick<Controller, "policies">;
  readonly clock: Clock;
  readonly hostnameOf: HostnameOf;
}

/** Maximum allowed flows reported per client per sample, so a port scan cannot drown out other clients. */
const mostOfClient = 200;

const igmp = 2;

/** An aggregate of connections with the same client, server, protocol and port. */
type Sum = Omit<Connection, "id" | "isOpen"> & { readonly count: number };

/** Samples this host's connections and policy denials, reporting changes since the last sample. */
export class FlowSampler {
  readonly #parts: SamplerParts;
  readonly #isAlone: boolean;
  /** Counters from the previous sample: bytes per connection, and denial and lost-record counts. */
  #before = new Map<string, number>();
  #now = new Map<string, number>();
  #wasPartial = false;

  /** Unless `isAlone` is set, cross-node connections are reported only by the server's node. */
  constructor(parts: SamplerParts, { isAlone }: { readonly isAlone: boolean }) {
    this.#parts = parts;
    this.#isAlone = isAlone;
  }

  /** Takes a sample and returns the changes since the previous one. Throws KernelError. */
  async look(): Promise<readonly FlowReport[]> {
    const { policies } = this.#parts.controller;
    const { connections, isPartial } = await policies.connections();
    const Reason = `it has too many connections, so only ${connections.length} were read`;
    const gaps: FlowReport[] =
      isPartial && !this.#wasPartial ? [{ Type: "missing", Node: this.#parts.hostnameOf(), Reason }] : [];
    this.#wasPartial = isPartial;
    const { refused, lost } = policies.refusals();
    const judge = policies.judge();
    const isFirst = this.#now.size === 0;
    [this.#before, this.#now] = [this.#now, new Map()];

    const news = connections.flatMap(({ id, bytes, ...attempt }) => {
      const key = `${id} ${keyOf(attempt)}`;
      const [count, more] = [this.#before.has(key) ? 0 : 1, this.#growth(key, bytes ?? 0)];
      return count + more > 0 ? { ...attempt, count, bytes: bytes === undefined ? undefined : more } : [];
    });
    const losses = new Map<string, number>();
    for (const [source, count] of lost)
      losses.set(this.#nameOf(judge, source), this.#growth(`lost ${source}`, count));
    const ofClients = new Map<string, number>();
    const passed = this.#flowsOf(judge, news).filter(({ From, Verdict }) => {
      if (Verdict === "denied") return false; // now blocked, so its packets show up as denials
      const source = From.Kind === "external" ? "outside" : From.Name;
      const isKept = (ofClients.get(source) ?? 0) < mostOfClient;
      const counts = isKept ? ofClients : losses;
      counts.set(source, (counts.get(source) ?? 0) + 1);
      return isKept;
    });
    return [
      ...refused.flatMap((refusal) => this.#refusedFlow(judge, refusal, isFirst) ?? []),
      ...passed,
      ...gaps,
      ...[...losses]
        .filter(([, Count]) => Count > 0)
        .map(([Source, Count]) => ({ Type: "lost", Node: this.#parts.hostnameOf(), Source, Count }) as const),
    ];
  }

  /** Returns the open, currently allowed connections that `proposed` would deny. Throws KernelError. */
  async cutBy(proposed: ScopedPolicies): Promise<readonly Flow[]> {
    const { policies } = this.#parts.controller;
    const { connections } = await policies.connections(Number.POSITIVE_INFINITY); // a sample could miss one
    const open = connections.filter(({ isOpen }) => isOpen);
    const now = policies.judge();
    const passing = open
      .filter((one) => now.judge(one).verdict !== "denied")
      .map((one) => ({ ...one, count: 1 }));
    return this.#flowsOf(policies.judge(proposed), passing).filter(({ Verdict }) => Verdict === "denied");
  }

  /** Returns a counter's increase since the last sample. A decrease means the counter was reset. */
  #growth(key: string, figure: number): number {
    this.#now.set(key, figure);
    const before = this.#before.get(key) ?? 0;
    return figure >= before ? figure - before : figure;
  }

  #flowsOf(judge: Judge, connections: readonly Sum[]): readonly Flow[] {
    const { hostnameOf, clock } = this.#parts;
    const sums = new Map<string, Sum>();
    for (const one of connections) {
      const { count = 0, bytes } = sums.get(keyOf(one)) ?? {};
      sums.set(keyOf(one), {
        ...one,
        count: count + one.count,
        bytes: bytes === undefined ? one.bytes : bytes + (one.bytes ?? 0),
      });
    }
    const Time = timeText(clock.now());
    return [...sums.values()].flatMap((sum) => {
      const judgement = judge.judge(sum);
      const { client, server } = judgement;
      if (sum.protocol === igmp || sum.server.startsWith("ff02:")) return []; // kernel multicast membership traffic
      const isOwn = isLocal(server) || (isLocal(client) && (this.#isAlone || server.kind !== "container"));
      return isOwn
        ? {
            ...flowView(judgement, sum.protocol, hostnameOf),
            Time,
            Count: sum.count,
            ...(sum.bytes !== undefined && { Bytes: sum.bytes }),
          }
        : [];
    });
  }

  #refusedFlow(judge: Judge, refusal: Refusal, isFirst: boolean): Flow | undefined {
    const { hostnameOf, clock } = this.#parts;
    const key = refusal.of === "name" ? `${refusal.sandbox} ${refusal.name}` : keyOf(refusal);
    const at = isFirst || !this.#before.has(key) ? refusal.first : clock.now();
    const figures = {
      Time: timeText(at),
      Count: this.#growth(key, refusal.count),
      Verdict: "denied",
    } as const;
    if (figures.Count === 0) return undefined;
    if (refusal.of === "connection") {
      const judgement = judge.judge({ ...refusal, isForwarded: true }, at);
      return { ...flowView(judgement, refusal.protocol, hostnameOf), ...figures, ...outdated(judgement) };
    }
    const judgement = judge.judgeLookup(refusal.sandbox, refusal.name);
    return (
      judgement && {
        ...flowView(judgement, 0, hostnameOf),
        To: { Kind: "external", Name: refusal.name, Address: "" },
        Protocol: "dns",
        ...figures,
        ...outdated(judgement),
      }
    );
  }

  #nameOf(judge: Judge, source: string): string {
    const end = judge.endOf(source);
    return end === undefined ? source : endView(end, this.#parts.hostnameOf).Name;
  }
}

function keyOf({
  client,
  server,
  protocol,
  port,
}: Pick<Connection, "client" | "server" | "protocol" | "port">): string {
  return `${client} ${server} ${protocol} ${port}`;
}

/** Marks a denial as outdated if the current policies no longer deny the flow. */
function outdated({ verdict }: Judgement): Partial<Flow> {
  return verdict === "denied"
    ? {}
    : { Policies: [], Outdated: true, Reason: "it was denied then, and is allowed now" };
}

function isLocal(end: JudgedEnd): boolean {
  return end.kind === "container" && end.member.local !== undefined;
}
