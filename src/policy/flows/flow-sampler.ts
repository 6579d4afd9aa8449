import type { Flow, FlowReport } from "../../api/index.ts";
import { type Clock, timeText } from "../../core/index.ts";
import type {
  Controller,
  Evaluation,
  PolicyDenial,
  PolicyEvaluator,
  ResolvedEnd,
  ScopedPolicies,
  TrackedConnection,
} from "../../network/cnm/index.ts";
import type { AttemptMonitor, ContainerAttempts } from "../attempts/attempt-monitor.ts";
import { attemptFlow, attemptKey } from "../attempts/attempt-view.ts";
import { endView, flowView, type HostnameOf } from "./flow-view.ts";

export interface SamplerDeps {
  readonly controller: Pick<Controller, "policies" | "services" | "network" | "sandboxes">;
  readonly attempts: Pick<AttemptMonitor, "failing">;
  readonly clock: Clock;
  readonly hostnameOf: HostnameOf;
}

/**
 * Limits how many of a client's allowed flows are reported in one sample, so that a port scan cannot drown
 * out other clients.
 */
const maxPerClient = 200;

/** A denial's start is derived from a timeout, and must not seem to precede a container that has just started. */
const denialTimeErrorMs = 1000;

const igmp = 2;

/** An aggregate of connections with the same client, server, protocol and port. */
type Aggregate = Omit<TrackedConnection, "id" | "isOpen" | "isReset"> & { readonly count: number };

/** Samples this host's connections, failing attempts and policy denials, reporting changes since the last sample. */
export class FlowSampler {
  readonly #deps: SamplerDeps;
  readonly #isAlone: boolean;
  /** Counters from the previous sample: bytes per connection, denials, and lost records. */
  #before = new Map<string, number>();
  #now = new Map<string, number>();
  #wasPartial = false;
  /** When the previous sample began (Unix time in ms). */
  #sampledAt: number | undefined;

  /**
   * Set `isAlone` if no other node is sampling. Otherwise, to avoid duplicates, only the server's node
   * reports a cross-node connection.
   */
  constructor(deps: SamplerDeps, { isAlone }: { readonly isAlone: boolean }) {
    this.#deps = deps;
    this.#isAlone = isAlone;
  }

  /** Takes a sample and returns the changes since the previous one. Throws KernelError. */
  async sample(): Promise<readonly FlowReport[]> {
    const { policies } = this.#deps.controller;
    const failing = await this.#deps.attempts.failing();
    const previous = this.#sampledAt;
    this.#sampledAt = this.#deps.clock.now();
    const { connections, isPartial } = await policies.connections();
    const Reason = `too many connections (only ${connections.length} were read)`;
    const gaps: FlowReport[] =
      isPartial && !this.#wasPartial ? [{ Type: "missing", Node: this.#deps.hostnameOf(), Reason }] : [];
    this.#wasPartial = isPartial;
    const { denied, lost } = policies.denials();
    const evaluator = policies.evaluator();
    const isFirst = previous === undefined;
    [this.#before, this.#now] = [this.#now, new Map()];

    const changes = connections.flatMap(
      (connection) => this.#changeOf(evaluator, connection, previous) ?? [],
    );
    const losses = new Map<string, number>();
    for (const [source, count] of lost)
      losses.set(this.#nameOf(evaluator, source), this.#delta(`lost ${source}`, count));
    const perClient = new Map<string, number>();
    const passed = this.#flowsOf(evaluator, changes).filter(({ From, Verdict }) => {
      if (Verdict === "denied") return false; // now blocked, so its packets show up as denials
      const source = From.Kind === "external" ? "outside" : From.Name;
      const isKept = (perClient.get(source) ?? 0) < maxPerClient;
      const counts = isKept ? perClient : losses;
      counts.set(source, (counts.get(source) ?? 0) + 1);
      return isKept;
    });
    return [
      ...denied.flatMap((denial) => this.#deniedFlow(evaluator, denial, isFirst) ?? []),
      ...failing.flatMap((container) => this.#failingFlows(evaluator, container)),
      ...passed,
      ...gaps,
      ...[...losses]
        .filter(([, Count]) => Count > 0)
        .map(([Source, Count]) => ({ Type: "lost", Node: this.#deps.hostnameOf(), Source, Count }) as const),
    ];
  }

  /** Returns the open connections that the `proposed` policies would newly deny. Throws KernelError. */
  async deniedBy(proposed: ScopedPolicies): Promise<readonly Flow[]> {
    const { policies } = this.#deps.controller;
    const { connections } = await policies.connections(Number.POSITIVE_INFINITY); // a sample could miss one
    const now = policies.evaluator();
    const open = connections.filter(
      (one) => one.isOpen && !now.endsOf(one, one.lastActive).some(({ isGone }) => isGone),
    );
    const passing = open
      .filter((one) => now.evaluate(one).verdict !== "denied")
      .map((one) => ({ ...one, count: 1 }));
    return this.#flowsOf(policies.evaluator(proposed), passing).filter(({ Verdict }) => Verdict === "denied");
  }

  /**
   * Returns what a connection adds to its flow. A flow ends with either of its endpoints, except that a connection
   * which began after the `previous` sample is reported once, so that short-lived containers aren't missed.
   */
  #changeOf(
    evaluator: PolicyEvaluator,
    { id, bytes, isReset, ...connection }: TrackedConnection,
    previous: number | undefined,
  ): Aggregate | undefined {
    const key = `${id} ${keyOf(connection)}`;
    const [count, more] = [this.#before.has(key) ? 0 : 1, this.#delta(key, bytes ?? 0)];
    if (count + more === 0) return undefined;
    const isNew = count > 0 && previous !== undefined;
    const lastActive = isNew ? Math.max(previous, connection.lastActive) : connection.lastActive;
    const gone = evaluator.endsOf(connection, lastActive).filter(({ isGone }) => isGone);
    if (isNew ? gone.some(({ kind }) => kind !== "container") : isReset || gone.length > 0) return undefined;
    return { ...connection, lastActive, count, bytes: bytes === undefined ? undefined : more };
  }

  /** Returns a counter's increase since the last sample. A decrease means the counter was reset. */
  #delta(key: string, counter: number): number {
    this.#now.set(key, counter);
    const before = this.#before.get(key) ?? 0;
    return counter >= before ? counter - before : counter;
  }

  #flowsOf(evaluator: PolicyEvaluator, connections: readonly Aggregate[]): readonly Flow[] {
    const { hostnameOf, clock } = this.#deps;
    const sums = new Map<string, Aggregate>();
    for (const one of connections) {
      // An address may have changed hands between two connections.
      const owners = evaluator
        .endsOf(one, one.lastActive)
        .map((end) => end.kind === "container" && end.member.id);
      const key = `${keyOf(one)} ${owners}`;
      const { count = 0, bytes } = sums.get(key) ?? {};
      sums.set(key, {
        ...one,
        count: count + one.count,
        bytes: bytes === undefined ? one.bytes : bytes + (one.bytes ?? 0),
      });
    }
    const Time = timeText(clock.now());
    return [...sums.values()].flatMap((sum) => {
      const result = evaluator.evaluate(sum, sum.lastActive);
      const { client, server } = result;
      if (sum.protocol === igmp || sum.server.startsWith("ff02:")) return []; // kernel multicast membership traffic
      const isOwn = isLocal(server) || (isLocal(client) && (this.#isAlone || server.kind !== "container"));
      return isOwn
        ? {
            ...flowView(result, sum.protocol, hostnameOf),
            Time,
            Count: sum.count,
            ...(sum.bytes !== undefined && { Bytes: sum.bytes }),
          }
        : [];
    });
  }

  #deniedFlow(evaluator: PolicyEvaluator, denial: PolicyDenial, isFirst: boolean): Flow | undefined {
    const { hostnameOf, clock } = this.#deps;
    const key = denial.of === "name" ? `${denial.sandbox} ${denial.name}` : keyOf(denial);
    const at = isFirst || !this.#before.has(key) ? denial.first : clock.now();
    const stats = {
      Time: timeText(at),
      Count: this.#delta(key, denial.count),
      Verdict: "denied",
    } as const;
    if (stats.Count === 0) return undefined;
    if (denial.of === "connection") {
      const result = evaluator.evaluate({ ...denial, isForwarded: true }, at + denialTimeErrorMs);
      return { ...flowView(result, denial.protocol, hostnameOf), ...stats, ...outdated(result) };
    }
    const result = evaluator.evaluateLookup(denial.sandbox, denial.name);
    return (
      result && {
        ...flowView(result, 0, hostnameOf),
        To: { Kind: "external", Name: denial.name, Address: "" },
        Protocol: "dns",
        ...stats,
        ...outdated(result),
      }
    );
  }

  #failingFlows(evaluator: PolicyEvaluator, container: ContainerAttempts): readonly Flow[] {
    return container.failed.flatMap((attempt) => {
      if (attempt.outcome === "denied") return []; // the node that drops it reports it
      const Count = this.#delta(`failing ${container.sandbox} ${attemptKey(attempt)}`, attempt.count);
      const Time = timeText(this.#deps.clock.now() - attempt.sinceLastMs);
      return Count === 0 ? [] : { ...attemptFlow(this.#deps, evaluator, container, attempt), Time, Count };
    });
  }

  #nameOf(evaluator: PolicyEvaluator, source: string): string {
    const end = evaluator.endOf(source);
    return end === undefined ? source : endView(end, this.#deps.hostnameOf).Name;
  }
}

function keyOf({
  client,
  server,
  protocol,
  port,
}: Pick<TrackedConnection, "client" | "server" | "protocol" | "port">): string {
  return `${client} ${server} ${protocol} ${port}`;
}

/** Marks a denial as outdated if the current policies no longer deny the flow. */
function outdated({ verdict }: Evaluation): Partial<Flow> {
  return verdict === "denied"
    ? {}
    : { Policies: [], Outdated: true, Reason: "denied at the time, but now allowed" };
}

function isLocal(end: ResolvedEnd): boolean {
  return end.kind === "container" && end.member.local !== undefined;
}
