import { type Id, WeftError } from "../../../core/index.ts";
import { most } from "../evidence.ts";
import { aimQuestion, locateQuestion, probeQuestion, reportQuestion, watchQuestion } from "../questions.ts";
import { aim } from "./aim.ts";
import { NodeWatch } from "./node-watch.ts";
import { sendProbe } from "./probe.ts";
import { netnsOf, type TraceParts } from "./trace-parts.ts";

/** Tracing on a node stops after this long, even if the node that requested it has died. */
const watchMs = 20_000;
/** Maximum concurrent trace rounds per node. Each one adds some per-packet overhead. */
const mostWatches = 16;

/** Serves trace RPCs on this host until `signal` aborts. */
export function answerTraces(parts: TraceParts, signal: AbortSignal): void {
  const { node, controller, clock } = parts;
  const { questions } = node;
  const watches = new Map<Id, { readonly watch: NodeWatch; readonly ended: AbortController }>();
  const end = async (id: Id) => {
    const { watch, ended } = watches.get(id) ?? {};
    watches.delete(id);
    ended?.abort();
    await watch?.close();
  };
  signal.addEventListener("abort", () => void Promise.all([...watches.keys()].map(end)));

  questions.answer(locateQuestion, ({ name }) =>
    controller.sandboxes().flatMap((sandbox) => {
      const endpoints = sandbox.endpoints();
      const isAlias = sandbox.containerId !== name;
      if (isAlias && !endpoints.some((endpoint) => endpoint.record().aliases.includes(name))) return [];
      const networks = endpoints.map(({ networkId }) => controller.network(networkId).name);
      return { container: sandbox.containerId, isAlias, networks: networks.slice(0, most.items) };
    }),
  );
  questions.answer(aimQuestion, async ({ to, isIpv6, ...sender }) => [await aim(parts, sender, to, isIpv6)]);
  questions.answer(watchQuestion, (round) => {
    if (watches.size >= mostWatches)
      throw new WeftError("QUOTA_EXCEEDED", `it takes part in ${mostWatches} traces already`);
    const ended = new AbortController();
    watches.set(round.id, { watch: new NodeWatch(parts, round), ended });
    clock.sleep(watchMs, ended.signal).then(
      () => end(round.id),
      () => {},
    ); // canceled by the report
    return [];
  });
  questions.answer(probeQuestion, (round) =>
    Promise.all(round.probes.map((probe) => sendProbe(netnsOf(parts, round), round, probe, clock))),
  );
  questions.answer(reportQuestion, async (request) => {
    const watch = watches.get(request.id)?.watch;
    if (watch === undefined) throw new WeftError("ABORTED", "its watch has ended too early");
    try {
      return [await watch.report(request)];
    } finally {
      await end(request.id);
    }
  });
}
