import type { Clock } from "../../../src/core/index.ts";
import {
  EtcdClient,
  type EtcdResponses,
  type EtcdWatchResponse,
} from "../../../src/core/store/etcd-client.ts";
import type { ClusterTime } from "../../cluster/simulation/cluster-time.ts";
import { DaemonLife } from "../../cluster/simulation/daemon-life.ts";
import { EtcdHistory, type EtcdTransaction, type KeyRange } from "../../cluster/simulation/etcd-history.ts";

type Body = KeyRange & EtcdTransaction & { readonly ID: string; readonly TTL: number };

/** A fake etcd with adjustable latency. Its watches never fire. */
export class SlowEtcd extends EtcdClient {
  readonly clock: Clock;
  readonly #history: EtcdHistory;
  latencyMs = 1;
  /** The number of calls that have timed out. */
  timeouts = 0;

  constructor(time: ClusterTime, history = new EtcdHistory(time)) {
    super("/not/there");
    this.clock = new DaemonLife(time).clock;
    this.#history = history;
  }

  override async call<Path extends keyof EtcdResponses>(path: Path, body: Body, timeoutMs = 5000) {
    const { latencyMs } = this;
    await this.clock.sleep(Math.min(latencyMs, timeoutMs));
    if (latencyMs <= timeoutMs) return this.#respond(path, body) as EtcdResponses[Path]; // selected by path
    this.timeouts++;
    throw new Error("The operation was aborted");
  }

  override async *watch(): AsyncIterable<EtcdWatchResponse> {
    yield await new Promise<never>(() => {});
  }

  #respond(path: keyof EtcdResponses, body: Body): unknown {
    if (path === "kv/txn") return this.#history.transact(body);
    if (path === "lease/grant") return this.#history.grant(body.TTL);
    if (path === "lease/keepalive") return this.#history.keepAlive(body.ID);
    return this.#history.range(body);
  }
}
