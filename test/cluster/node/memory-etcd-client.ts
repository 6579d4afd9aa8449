import { type Clock, messageOf, WeftError } from "../../../src/core/index.ts";
import { type EtcdAnswers, EtcdClient, type EtcdNews } from "../../../src/store/etcd-client.ts";
import type { EtcdHistory, EtcdTransaction, KeyRange } from "./etcd-history.ts";
import type { EtcdData, MemoryEtcd } from "./memory-etcd.ts";

/** How long a call, its answer, and the news of a commit are under way, in ms. */
const wayMs = 1;
/** How often a watch that lags looks whether its member has a quorum again, in ms. */
const catchUpMs = 100;

/** The fields of all calls. Each call has some of them. */
interface Body extends KeyRange, EtcdTransaction {
  readonly ID: string;
  readonly TTL: number;
  readonly peerURLs: readonly string[];
  readonly isLearner?: boolean;
}

type Handlers = {
  readonly [Path in keyof EtcdAnswers]: (data: EtcdData, body: Body, etcd: MemoryEtcd) => EtcdAnswers[Path];
};

const handlers: Handlers = {
  "kv/range": ({ history }, range) => history.range(range),
  "kv/txn": ({ history }, transaction) => history.transact(transaction),
  "lease/grant": ({ history }, { TTL }) => history.grant(TTL),
  "lease/keepalive": ({ history }, { ID }) => history.keepAlive(ID),
  "lease/revoke": ({ history }, { ID }) => history.revoke(ID),
  "cluster/member/list": ({ id, members }) => ({ header: { member_id: id }, members: members.all() }),
  "cluster/member/add": ({ members }, { peerURLs, isLearner = false }, etcd) => ({
    member: members.add(peerURLs, isLearner, (id) => etcd.reaches(id)),
  }),
  "cluster/member/promote": ({ members }, { ID }, etcd) => members.promote(ID, (id) => etcd.reaches(id)),
  "cluster/member/update": ({ members }, { ID, peerURLs }) => members.update(ID, peerURLs),
  "cluster/member/remove": ({ members }, { ID }, etcd) => members.remove(ID, (id) => etcd.reaches(id)),
};

/** A daemon's client of its host's {@link MemoryEtcd}. It replaces every method of the real class that uses a socket. */
export class MemoryEtcdClient extends EtcdClient {
  readonly #etcd: MemoryEtcd;
  readonly #clock: Clock;

  constructor(etcd: MemoryEtcd, clock: Clock) {
    super("/not/there");
    this.#etcd = etcd;
    this.#clock = clock;
  }

  /** Fails at once if etcd does not run or is a learner, and after `timeoutMs` if it has no quorum. */
  override async call<Path extends keyof EtcdAnswers>(
    path: Path,
    body: object = {},
    timeoutMs = 5000,
  ): Promise<EtcdAnswers[Path]> {
    const deadline = this.#clock.monotonic() + timeoutMs;
    try {
      await this.#clock.sleep(wayMs);
      this.#etcd.findCluster();
      if ("serializable" in body) return handlers[path](this.#applied(), body as Body, this.#etcd); // as below
      const data = this.#voter();
      if (!this.#etcd.hasQuorum) return await this.#timeOut(deadline);
      const answer = handlers[path](data, body as Body, this.#etcd); // weft sends the fields that the path needs
      await this.#clock.sleep(wayMs);
      return this.#etcd.hasQuorum ? answer : await this.#timeOut(deadline); // the call has taken effect all the same
    } catch (cause) {
      throw new WeftError("STORE", `etcd failed at ${path}: ${messageOf(cause)}`, { cause });
    }
  }

  /** Lags while the member has no quorum. */
  override async *watch(request: object, signal: AbortSignal): AsyncIterable<EtcdNews> {
    const { start_revision, ...range } = request as KeyRange & { readonly start_revision: number }; // EtcdStore sends these
    const { history } = this.#voter();
    for (let next = start_revision; ; ) {
      if (history.revision < next) await nextCommit(history, signal);
      await this.#clock.sleep(this.#etcd.hasQuorum ? wayMs : catchUpMs, signal);
      if (this.#etcd.running?.history !== history) return;
      if (!this.#etcd.hasQuorum) continue;
      const events = history.since(next, range).map((kv) => ({ kv }));
      next = history.revision + 1;
      if (events.length > 0) yield { events };
    }
  }

  #running(): EtcdData {
    const data = this.#etcd.running;
    if (data === undefined) throw new Error("connect ECONNREFUSED");
    return data;
  }

  #applied(): EtcdData {
    return { ...this.#running(), ...(this.#etcd.backlog && { history: this.#etcd.backlog }) };
  }

  #voter(): EtcdData {
    const data = this.#running();
    if (data.members.get(data.id)?.isLearner) throw new Error("rpc not supported for learner");
    return data;
  }

  async #timeOut(deadline: number): Promise<never> {
    await this.#clock.sleep(deadline - this.#clock.monotonic());
    throw new Error("The operation was aborted");
  }
}

/** Resolves after the next commit, or when `signal` fires. */
function nextCommit({ changes }: EtcdHistory, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = () => {
      unsubscribe();
      signal.removeEventListener("abort", end);
      resolve();
    };
    const unsubscribe = changes.subscribe(end);
    signal.addEventListener("abort", end);
    if (signal.aborted) end();
  });
}
