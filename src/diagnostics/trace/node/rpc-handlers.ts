import { createSecureContext } from "node:tls";
import {
  addressPart,
  composeProjectLabel,
  composeServiceLabel,
  type Id,
  serviceLabel,
  WeftError,
} from "../../../core/index.ts";
import { requireFeatures } from "../../../linux/facts/index.ts";
import { limits } from "../protocol/evidence.ts";
import {
  announceRpc,
  driftRpc,
  locateRpc,
  type Probe,
  type ProbeSpec,
  probeRpc,
  reportRpc,
  resolveRpc,
  tagRpc,
  watchRpc,
} from "../protocol/rpcs.ts";
import { trustedCertificates } from "./client-settings.ts";
import { driftedObjects } from "./drifted-objects.ts";
import { NodeTracer } from "./node-tracer.ts";
import { assignTags, sendProbe } from "./probe.ts";
import { probeBatchOf, resolveTarget } from "./resolve-target.ts";
import { netnsOf, type TraceDeps } from "./trace-deps.ts";

/** Tracing on a node stops after this long, even if the node that requested it has died. */
const watchMs = 20_000;
/** Maximum concurrent trace rounds per node. Each one adds some per-packet overhead. */
const maxWatches = 16;

/** Serves trace RPCs on this host until `signal` aborts. */
export function serveTraces(deps: TraceDeps, signal: AbortSignal): void {
  const { node, controller, clock } = deps;
  const { nodeRpc } = node;
  const watches = new Map<Id, { readonly watch: NodeTracer; readonly ended: AbortController }>();
  const recentPorts = new Set<number>();
  const end = async (id: Id) => {
    const { watch, ended } = watches.get(id) ?? {};
    watches.delete(id);
    ended?.abort();
    await watch?.close();
  };
  signal.addEventListener("abort", () => void Promise.all([...watches.keys()].map(end)));

  nodeRpc.handle(locateRpc, ({ name }) =>
    controller.sandboxes().flatMap((sandbox) => {
      const endpoints = sandbox.endpoints();
      const isAlias = sandbox.containerId !== name;
      const labels = sandbox.info().labels?.given ?? {};
      const project = labels[composeServiceLabel] === name ? labels[composeProjectLabel] : undefined;
      const hasAlias = endpoints.some((endpoint) => endpoint.record().aliases.includes(name));
      if (isAlias && !hasAlias && project === undefined) return [];
      const addresses = endpoints.flatMap((endpoint) => endpoint.record().addresses).slice(0, limits.items);
      const networks = endpoints.map(({ networkId }) => controller.network(networkId).name);
      return {
        container: sandbox.containerId,
        isAlias,
        isOnHostNetwork: sandbox.info().hostNetns,
        project,
        service: labels[serviceLabel],
        addresses: addresses.map(({ address }) => addressPart(address)),
        networks: networks.slice(0, limits.items),
      };
    }),
  );
  nodeRpc.handle(resolveRpc, async ({ to, isIpv6, ...sender }) => [
    await resolveTarget(deps, sender, to, isIpv6),
  ]);
  nodeRpc.handle(announceRpc, (round) => {
    controller.policies.expectProbes(probeBatchOf(deps, round));
    return [];
  });
  nodeRpc.handle(tagRpc, ({ packets, ...spec }) => [
    assignTags(netnsOf(deps, spec), spec, packets, deps.random, recentPorts),
  ]);
  nodeRpc.handle(watchRpc, (round) => {
    requireFeatures(deps.facts, "weft trace", "nftables trace");
    if (watches.size >= maxWatches)
      throw new WeftError("QUOTA_EXCEEDED", `too many concurrent traces (limit ${maxWatches})`);
    controller.policies.expectProbes(probeBatchOf(deps, round));
    const ended = new AbortController();
    watches.set(round.id, { watch: new NodeTracer(deps, round), ended });
    clock.sleep(watchMs, ended.signal).then(
      () => end(round.id),
      () => {},
    ); // canceled by the report
    return [];
  });
  nodeRpc.handle(probeRpc, (round) => sendProbes(deps, round, round.probes));
  nodeRpc.handle(reportRpc, async (request) => {
    const watch = watches.get(request.id)?.watch;
    if (watch === undefined)
      throw new WeftError("ABORTED", "the trace session expired before its results were collected");
    try {
      return [await watch.report(request)];
    } finally {
      await end(request.id);
    }
  });
  nodeRpc.handle(driftRpc, async () => [await driftedObjects(controller)]);
}

async function sendProbes(deps: TraceDeps, spec: ProbeSpec, probes: readonly Probe[]) {
  const sandbox = spec.container === undefined ? undefined : deps.controller.sandbox(spec.container);
  const trust =
    spec.request?.TLS && !spec.request.Insecure
      ? createSecureContext({ ca: await trustedCertificates(sandbox) })
      : undefined;
  if (sandbox !== undefined && spec.protocol === "tcp")
    deps.attempts.ignoreProbes(
      sandbox.id,
      probes.map(({ tag }) => tag),
    );
  return Promise.all(
    probes.map((probe) => sendProbe(netnsOf(deps, spec), { ...spec, trust }, probe, deps.clock)),
  );
}
