import { WorkerThread } from "../../../src/core/index.ts";
import { type DnsThread, RestartingResolver } from "../../../src/network/dns/restarting-resolver.ts";

const realWorker = new URL("../../../src/network/dns/dns-worker.ts", import.meta.url);

/** Starts a resolver whose thread runs `program`, and whose cache of upstream answers the test can clear. */
export function startResolver(program = realWorker) {
  let thread: DnsThread | undefined;
  const service = new RestartingResolver({
    startThread: (init) => {
      thread = new WorkerThread(program, init);
      return thread;
    },
  });
  return { service, flushCache: async () => thread?.call("flushCache") };
}
