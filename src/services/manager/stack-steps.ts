// A stack with dependencies is deployed in steps. Each request carries the whole stack, but applies only the
// services whose dependencies are ready. The client drives the steps; see cli/deploy/deploy-in-order.ts.
import type { ServicePort, ServiceSpec } from "../../api/index.ts";
import type { Id } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import { fixedVips, taskAddresses } from "../model/fixed-addresses.ts";
import type { ServiceRecord } from "../model/records.ts";
import { localVolumes, mayPersistWrites, pendingServiceTable } from "../model/storage.ts";
import { putService, type ServiceDeps } from "./put-service.ts";

/** Replaces the record of which services in a stack have yet to be deployed. */
export function putPendingServices(
  transaction: Transaction,
  stack: string,
  pending: readonly ServiceSpec[],
  newId: () => Id,
): void {
  for (const { spec } of pendingServiceTable.list(transaction, `${stack}/`))
    pendingServiceTable.delete(transaction, `${stack}/${spec.Name}`);
  for (const spec of pending) {
    const service = { id: newId(), spec };
    if (localVolumes(service, 1).length > 0)
      pendingServiceTable.put(transaction, `${stack}/${spec.Name}`, service);
  }
}

/**
 * Whether updating a service from `previous` to `spec` takes over a port, static address or writable storage
 * from `obsolete`, which must then be pruned in the same step.
 */
export function takesOver(
  obsolete: ServiceSpec,
  spec: ServiceSpec,
  previous: ServiceSpec | undefined,
): boolean {
  const taken = new Set(resourcesOf(obsolete));
  const alreadyShared = new Set(previous && resourcesOf(previous));
  return resourcesOf(spec).some((resource) => taken.has(resource) && !alreadyShared.has(resource));
}

/** Unpublishes the ports that move from a pending service to one of the `selected` services. */
export function yieldPorts(
  transaction: Transaction,
  deps: ServiceDeps,
  service: ServiceRecord | undefined,
  desired: ServiceSpec,
  selected: readonly ServiceSpec[],
): void {
  if (service === undefined) return;
  const publishes = ({ Ports }: ServiceSpec, { Published, Protocol }: ServicePort) =>
    Ports.some((port) => port.Published === Published && port.Protocol === Protocol);
  const Ports = service.spec.Ports.filter(
    (port) => publishes(desired, port) || !selected.some((spec) => publishes(spec, port)),
  );
  if (Ports.length < service.spec.Ports.length)
    putService(transaction, deps, { ...service.spec, Ports }, service);
}

function resourcesOf(spec: ServiceSpec): readonly string[] {
  return [
    ...spec.Ports.filter(({ Published }) => Published > 0).map(({ Published }) => `port ${Published}`),
    ...[...fixedVips(spec), ...taskAddresses(spec.Container)].map((address) => `address ${address}`),
    ...spec.Container.Command.Mounts.filter(mayPersistWrites).map(({ Source }) => `mount ${Source}`),
  ];
}
