// A packet trace ends where the packet did. This step adds what weft knows about that place: whether the
// destination is running, what it last said, and who else might be the intended server.

import {
  type Finding,
  isJob,
  type Problem,
  runText,
  type TraceCause,
  unresolvedRun,
} from "../../../api/index.ts";
import { type Id, type IpAddress, isLoopback } from "../../../core/index.ts";
import { Services } from "../../../services/index.ts";
import { causeOf, type Diagnosis } from "../diagnosis.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { serviceOf, type TraceSource } from "../probing/find.ts";
import { type Neighbor, neighborsRpc, stateRpc } from "../protocol/application-rpcs.ts";
import type { TargetRequest } from "../protocol/rpcs.ts";
import type { TraceResult } from "../trace.ts";
import { contextOf, type Evidence } from "../verdict/trace-context.ts";
import { destinationsOf } from "../verdict/verdict.ts";
import {
  deadEndFindings,
  type LocatedState,
  ownFailure,
  problemText,
  type Subject,
} from "./dead-end-findings.ts";

/** A running container of an application. */
export interface Replica {
  readonly source: TraceSource;
  readonly state: LocatedState;
}

/** A node that doesn't respond only means less detail. */
const idleMs = 3000;

/** Explains a failed trace by the destination's state and the source's neighbors. Never fails. */
export async function explainDeadEnd(
  deps: TraceDeps,
  source: TraceSource,
  { To, Port, Protocol }: TargetRequest,
  result: TraceResult,
): Promise<readonly Finding[]> {
  const [{ evidence, target }, cause] = [result, causeOf(result)];
  if (cause === undefined || target === undefined) return [];
  const { final } = evidence ? destinationsOf(evidence) : {};
  const isUnresolved = target.lookup.addresses.length === 0;
  const isToItself = source.container !== undefined && target.lookup.addresses.some(isLoopback);
  const route = evidence && contextOf(evidence).source?.routes.find(({ to }) => to === evidence.address);
  const isUnusedAddress = cause === "no-route" && route !== undefined && route.gateway === undefined;
  const isVacant = isUnresolved ? cause === "unknown-name" && !To.includes(".") : isUnusedAddress;
  const needsNeighbors =
    source.container !== undefined && Protocol === "tcp" && (isVacant || cause === "no-listener");

  const findSubject = () =>
    isUnresolved
      ? describe(deps, serviceBehind(deps, To, target.networks) ?? To)
      : describeServer(deps, cause, evidence, target.service?.name);
  const [subject, neighbors] = await Promise.all([
    isToItself ? undefined : findSubject(),
    needsNeighbors ? neighborsOf(deps, source.node, target.networks, Port, final) : [],
  ]);
  const client = source.container ?? deps.node.nodeRpc.hostnameOf(source.node);
  return deadEndFindings(cause, {
    client,
    to: To,
    port: Port,
    address: final,
    isToItself,
    isVacant,
    subject,
    neighbors,
  });
}

/** Like {@link explainDeadEnd}, for a client outside the cluster, which has no names or neighbors. */
export async function explainServer(
  deps: TraceDeps,
  path: Diagnosis,
  evidence: Evidence,
): Promise<readonly Finding[]> {
  const cause = causeOf(path);
  if (cause === undefined) return [];
  const { address, port, nodes } = evidence;
  const subject = await describeServer(deps, cause, evidence, nodes[0]?.report?.meshService);
  const end = { client: "", to: "", port, address, isToItself: false, isVacant: false, neighbors: [] };
  return deadEndFindings(cause, { ...end, subject });
}

/** Describes the container that a probe arrived in, or else the service that had no task for it. */
async function describeServer(
  deps: TraceDeps,
  cause: TraceCause,
  evidence: Evidence | undefined,
  service: string | undefined,
) {
  const { receiver } = evidence ? destinationsOf(evidence) : {};
  // A task that has just been restarted isn't listening yet, but its predecessor's crash says why.
  const owner =
    cause === "no-listener" || cause === "no-task"
      ? (serviceOf(deps, receiver?.container) ?? service)
      : undefined;
  const crash = owner === undefined ? undefined : await describeCrash(deps, await deps.problems(), owner);
  if (crash !== undefined) return crash;
  if (receiver?.container) return describe(deps, receiver.container, [receiver.node.id]);
  return service !== undefined && cause === "no-task" ? describe(deps, service) : undefined;
}

/** Returns the service that has a name or alias on one of the `networks`. */
function serviceBehind(
  { controller }: TraceDeps,
  name: string,
  networks: readonly string[],
): string | undefined {
  const ids = controller.networks().flatMap((network) => (networks.includes(network.name) ? network.id : []));
  return controller.services().find(({ network, aliases }) => ids.includes(network) && aliases.includes(name))
    ?.name;
}

/** Describes a service, or else a container on one of the `nodes`. Only a manager knows about services. */
export async function describe(
  { node }: TraceDeps,
  name: string,
  nodes: readonly Id[] | "all" = "all",
): Promise<Subject | undefined> {
  const services = node.isManager && nodes === "all" ? Services.of(node.manager) : undefined;
  const status = services?.status().find(({ spec }) => spec.Name === name);
  const [newest] = (services?.tasks() ?? [])
    .filter((task) => task.service === status?.id)
    .sort((a, b) => b.created - a.created);
  const container = status ? (status.failedTask ?? newest?.name) : name;
  const responses =
    container === undefined
      ? []
      : await node.nodeRpc.collect(stateRpc, { name: container }, { nodes, idleMs });
  const states = responses.flatMap(({ node, hostname, items }) =>
    items.map((item) => ({ ...item, node, hostname })),
  );
  const state = states.find((one) => one.status === "running") ?? states[0];
  if (status === undefined) return state && { state };
  const run = status.runs && unresolvedRun(status.runs);
  const lastResult = run?.Result === "failed" ? runText(run) : undefined;
  const isIdle = isJob(status.spec) && status.running === 0;
  const hasCompleted = isIdle && newest?.status.state === "complete";
  const isPending = status.running === 0 && newest !== undefined && !hasCompleted;
  const progress = isPending ? (lastResult ?? `task ${newest.name} is ${newest.status.state}`) : undefined;
  const problem =
    status.spec.Replicas === 0 && status.desired === 0
      ? `service ${name} is scaled to 0 replicas`
      : (status.problems[0]?.message ?? progress);
  return {
    service: { name, problem, hasCompleted },
    state: status.desired === 0 && !isIdle ? undefined : state,
  };
}

/** Describes a service by the task that crashed last, if `problems` say that it keeps crashing. */
export async function describeCrash(
  deps: TraceDeps,
  problems: readonly Problem[],
  name: string,
): Promise<Subject | undefined> {
  const loop = problems.find(({ Reason, Subject }) => Reason === "service/crash-loop" && Subject === name);
  if (loop === undefined) return undefined;
  const { state } = (await describe(deps, String(loop.Args.task))) ?? {};
  return { service: { name, problem: `service ${name} ${loop.Found}` }, state };
}

/** Describes those of `sources` that are running containers. */
export async function describeReplicas(
  deps: TraceDeps,
  sources: readonly TraceSource[],
): Promise<readonly Replica[]> {
  const describeOne = async (source: TraceSource) => {
    const { state } = (source.container && (await describe(deps, source.container, [source.node]))) || {};
    return state?.status === "running" ? { source, state } : [];
  };
  return (await Promise.all(sources.map(describeOne))).flat();
}

/** Explains a container or service that has stopped or is otherwise unwell, from what it last tried and logged. */
export async function explainOwnProblem(deps: TraceDeps, subject: Subject | undefined): Promise<Diagnosis> {
  if (subject === undefined || problemText(subject) === undefined) return { findings: [] };
  const { node, networks = [], failed: [attempt] = [] } = subject.state ?? {};
  const [name, port] = attempt?.outcome === "unresolved" ? [attempt.name] : [undefined, attempt?.port];
  const [neighbors, server] = await Promise.all([
    attempt && node ? neighborsOf(deps, node, networks, port) : [],
    name === undefined ? undefined : describe(deps, serviceBehind(deps, name, networks) ?? name),
  ]);
  return { findings: ownFailure(subject, { neighbors, server }) };
}

/** Lists the containers that share one of `networks` with a container on the node `origin`. */
async function neighborsOf(
  { node }: TraceDeps,
  origin: Id,
  networks: readonly string[],
  port: number | undefined,
  address?: IpAddress,
): Promise<readonly Neighbor[]> {
  const body = { origin, networks: [...networks], port, address };
  const responses = await node.nodeRpc.collect(neighborsRpc, body, { nodes: "all", idleMs });
  return responses.flatMap(({ items }) => items);
}
