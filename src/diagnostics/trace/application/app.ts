import type { Problem, ServiceSpec } from "../../../api/index.ts";
import type { IpAddress } from "../../../core/index.ts";
import { Services } from "../../../services/index.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { serviceOf, type TraceSource } from "../probing/find.ts";
import { describeReplicas, type Replica } from "./dead-end.ts";

/** What `weft trace APP` is about: a container, or some or all of a service's tasks. */
export interface App {
  /** As the user gave it. */
  readonly name: string;
  readonly service: string | undefined;
  /** Only a manager has it. */
  readonly spec: ServiceSpec | undefined;
  readonly sources: readonly TraceSource[];
  /** The sources that are running. */
  readonly replicas: readonly Replica[];
  /** What its clients dial. */
  readonly names: readonly string[];
  readonly addresses: readonly IpAddress[];
}

export async function describeApp(
  deps: TraceDeps,
  name: string,
  sources: readonly TraceSource[],
): Promise<App> {
  const replicas = await describeReplicas(deps, sources);
  const service = serviceOf(deps, sources[0]?.container);
  const virtuals = deps.controller.services().filter((one) => one.name === service);
  const states = replicas.map(({ state }) => state);
  const names = [
    ...virtuals.flatMap((one) => [one.name, ...one.aliases]),
    ...states.map((one) => one.container),
  ];
  const addresses = [...virtuals.flatMap(({ vips }) => vips), ...states.flatMap((one) => one.addresses)];
  const spec = knownSpecs(deps).find(({ Name }) => Name === service);
  return { name, service, spec, sources, replicas, names, addresses };
}

/** Returns every service's spec on a manager, and none elsewhere. */
export function knownSpecs({ node }: TraceDeps): readonly ServiceSpec[] {
  const services = node.isManager ? Services.of(node.manager).all() : [];
  return services.map(({ spec }) => spec);
}

/** Whether an entry in the list of problems is about one of the application's own containers. */
export function isAboutReplica({ replicas }: App, { Subject, Nodes }: Problem): boolean {
  return replicas.some(({ state }) => state.container === Subject && Nodes.includes(state.hostname));
}
