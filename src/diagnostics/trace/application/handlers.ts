import { listenersIn } from "../../../containers/index.ts";
import { addressPart, isLoopback } from "../../../core/index.ts";
import type { Endpoint, Sandbox } from "../../../network/cnm/index.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { serviceOf } from "../probing/find.ts";
import { attemptsRpc, type Neighbor, neighborsRpc, stateRpc } from "../protocol/application-rpcs.ts";
import { limits } from "../protocol/evidence.ts";
import { type ContainerSources, containerState } from "./container-state.ts";

/** Serves the RPCs about this host's applications. */
export function serveApplications(deps: TraceDeps & ContainerSources): void {
  const { controller, attempts, node } = deps;
  node.nodeRpc.handle(attemptsRpc, async ({ container, peersWithinMs }) => {
    const sandbox = controller.sandboxes().find(({ containerId }) => containerId === container);
    if (sandbox === undefined) return [];
    const inspected = attempts.inspect(sandbox.id);
    const peers = peersWithinMs === undefined ? [] : attempts.recentPeers(sandbox.id, peersWithinMs);
    const found = await inspected;
    return found ? [{ ...found, failed: [...found.failed], peers: peers.slice(0, limits.items) }] : [];
  });
  node.nodeRpc.handle(stateRpc, async ({ name }) => [(await containerState(deps, name)) ?? []].flat());
  node.nodeRpc.handle(neighborsRpc, async ({ origin, networks, port, address }) => {
    const shared = controller
      .networks()
      .filter(({ name }) => networks.includes(name) && name !== "ingress")
      .filter((network) => network.info().scope === "global" || origin === node.nodeRpc.own)
      .map(({ id }) => id);
    const running = controller
      .sandboxes()
      .map((sandbox) => ({
        sandbox,
        endpoints: sandbox.endpoints().filter(({ networkId }) => shared.includes(networkId)),
      }))
      .filter(({ sandbox, endpoints }) => endpoints.length > 0 && !sandbox.info().hostNetns)
      .slice(0, limits.items)
      .map(({ sandbox, endpoints }) => neighborOf(deps, sandbox, endpoints, port));
    const previous = (await attempts.stopped()).find(({ memberships }) =>
      memberships.some(
        ({ network, addresses }) => shared.includes(network) && addresses.some((one) => one === address),
      ),
    );
    if (previous === undefined) return running;
    const { container, sinceMs } = previous;
    const host = serviceOf(deps, container) ?? container;
    return [...running, { container, host, addresses: [], ports: [], stoppedMs: sinceMs }];
  });
}

function neighborOf(
  { controller }: TraceDeps,
  sandbox: Sandbox,
  shared: readonly Endpoint[],
  wanted: number | undefined,
): Neighbor {
  const records = shared.map((endpoint) => endpoint.record());
  const addresses = records.flatMap((one) => one.addresses.map(({ address }) => addressPart(address)));
  const service = controller
    .services()
    .find(({ id }) => records.some(({ join }) => join?.backend?.service === id));
  const listeners = listenersIn(sandbox.key)("tcp", wanted === undefined ? [] : [wanted]) ?? [];
  const ports = new Set(listeners.flatMap(({ address, port }) => (isLoopback(address) ? [] : port)));
  return {
    container: sandbox.containerId,
    host: service?.name ?? sandbox.containerId,
    addresses: [...addresses, ...(service?.vips ?? [])].slice(0, limits.items),
    ports: [...ports]
      .sort((a, b) => Number(b === wanted) - Number(a === wanted) || a - b)
      .slice(0, limits.items),
  };
}
