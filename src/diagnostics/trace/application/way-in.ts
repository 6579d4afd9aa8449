// Requests can fail on their way to an application that works. This step checks its published port, the host's
// firewall, and the services in front of it.

import { defineFindings, type ServiceSpec, type TraceRequest } from "../../../api/index.ts";
import { stackLabel } from "../../../core/index.ts";
import { blockedNote } from "../../../network/cnm/index.ts";
import { blockedPortsRpc, isTraefik } from "../../../services/index.ts";
import { causeOf, type Diagnosis } from "../diagnosis.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { rpcTimeoutMs } from "../probing/find.ts";
import { type App, knownSpecs } from "./app.ts";
import { targetRequest, traceTarget } from "./attempts.ts";
import { describe } from "./dead-end.ts";
import { type LocatedState, recurringFindings } from "./dead-end-findings.ts";
import { connect, localhost } from "./hang-up.ts";
import { httpTargetOf, routesOf } from "./http-target.ts";
import { mentionsServer } from "./log-errors.ts";
import type { PortCheck } from "./replicas.ts";
import { checkRoute } from "./traefik-route.ts";

const maxFronts = 8;

const finding = defineFindings({
  "trace/published": (a: { port: number }) => ["ok", `Published port ${a.port} accepts connections.`],
  // Operators close other ports on purpose, such as one that only a proxy on the host uses.
  "trace/firewall/published": (a: { port: number; message: string }) => [
    a.port === 80 || a.port === 443 ? "problem" : "warning",
    `${a.message}.`,
  ],
});

/** Checks the paths to an application whose `ports` work. */
export async function checkWayIn(
  deps: TraceDeps,
  app: App,
  ports: readonly PortCheck[],
  request: TraceRequest,
): Promise<readonly Diagnosis[]> {
  const { spec, replicas, names, addresses } = app;
  if (replicas[0] === undefined || ports.some(causeOf)) return [];
  const published = await checkPublished(deps, replicas[0].state, request);
  const response = ports.find((one) => one.response)?.response;
  if (spec === undefined || ports.length === 0) return [published];

  const specs = frontServices(deps, spec);
  const fronts = await Promise.all(specs.map(({ Name }) => describe(deps, Name)));
  // A database's clients have errors of their own making, but a proxy names its backend in a URL.
  const isAbout = (line: string) =>
    response ? mentionsServer(line, names, addresses) : addresses.some((one) => line.includes(`//${one}:`));
  // A stack's web server also turns requests away without naming its backend, such as uploads that are too large.
  const complaints = fronts.flatMap(({ state, service } = { state: undefined }, at) => {
    const front = specs[at];
    if (state === undefined || front === undefined) return [];
    const isOwn =
      response !== undefined && isOwnFront(spec, front) && httpTargetOf(state, front) !== undefined;
    return recurringFindings(
      state,
      service?.name,
      (line, kind) =>
        isAbout(line) || (isOwn && (kind === "loop" || !namesOtherServer(deps, front, spec, line))),
    );
  });
  const [route] = routesOf(spec);
  if (route === undefined || response === undefined) return [published, { findings: complaints }];
  const proxies = fronts
    .filter((_, at) => specs[at] && isTraefik(specs[at]))
    .filter((one) => one !== undefined);
  const { proxy, ...routed } = await checkRoute(deps, proxies, route, response);
  const ofProxy = proxy ? [await checkPublished(deps, proxy, request)] : [];
  return [published, routed, ...ofProxy, { findings: complaints }];
}

/** Connects from a container's node to the first published port on which it listens. */
async function checkPublished(
  deps: TraceDeps,
  { container, node, hostname, ports, published }: LocatedState,
  request: TraceRequest,
): Promise<Diagnosis> {
  const { hostPort: port } = published.find((one) => ports.some((open) => open.port === one.port)) ?? {};
  if (port === undefined) return { findings: [] };
  const options = { nodes: [node], idleMs: rpcTimeoutMs };
  const [{ result }, [firewalls]] = await Promise.all([
    connect(deps, { node }, { address: localhost, port }, { kind: "connect" }),
    deps.node.nodeRpc.collect(blockedPortsRpc, [{ protocol: "tcp", hostPort: port, port }], options),
  ]);
  if (result !== "replied") return traceTarget(deps, { node }, targetRequest(request, localhost, port));
  const [blocked] = firewalls?.items ?? [];
  if (blocked === undefined) return { findings: [finding("trace/published", container, { port })] };
  const message = blockedNote(container, blocked, ` on ${hostname}`);
  return { findings: [finding("trace/firewall/published", container, { port, message })] };
}

/** Returns the other services that publish a port and share a network with a service, Traefik first. */
function frontServices(deps: TraceDeps, { Name, Container }: ServiceSpec): readonly ServiceSpec[] {
  const networks = Container.Networks.map(({ Network }) => Network);
  return knownSpecs(deps)
    .filter((one) => one.Name !== Name && one.Ports.length > 0)
    .filter((one) => one.Container.Networks.some(({ Network }) => networks.includes(Network)))
    .sort((a, b) => Number(isTraefik(b)) - Number(isTraefik(a)))
    .slice(0, maxFronts);
}

/** Whether a line of `front` has a URL, or names a service on its networks other than itself and `app`. */
function namesOtherServer(
  { controller }: TraceDeps,
  front: ServiceSpec,
  app: ServiceSpec,
  line: string,
): boolean {
  const all = controller.services();
  const networks = all.filter(({ name }) => name === front.Name).map(({ network }) => network);
  const others = all.filter(
    ({ name, network }) => networks.includes(network) && name !== front.Name && name !== app.Name,
  );
  return (
    line.includes("//") ||
    others.some(({ name, aliases, vips }) => mentionsServer(line, [name, ...aliases], vips))
  );
}

/** Whether `front` is in the stack of an application that has no other way in. */
function isOwnFront(app: ServiceSpec, front: ServiceSpec): boolean {
  const stack = app.Labels[stackLabel];
  const hasOtherWayIn = app.Ports.length > 0 || routesOf(app).length > 0;
  return stack !== undefined && front.Labels[stackLabel] === stack && !hasOtherWayIn && !isTraefik(front);
}
