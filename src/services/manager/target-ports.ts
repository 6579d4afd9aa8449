// Keeps a change of a service's target ports from taking it offline.

import type { ServiceSpec } from "../../api/index.ts";
import { WeftError } from "../../core/index.ts";
import { type MeshPort, targetPortOf, type VirtualService } from "../../network/load-balancer/index.ts";
import { firstEphemeralPort, maxListedPorts } from "../model/protocol.ts";
import { hasEnded, type ServiceRecord, type TaskRecord } from "../model/records.ts";
import { proxyPortsOf } from "../model/served-ports.ts";
import { meshPorts } from "../scheduler/allocate-ports.ts";

/**
 * Returns a service's routing mesh ports. Tasks of older versions keep the target ports that they have in `stored`,
 * the service's records before this change.
 */
export function meshPortsWithOldTargets(
  { spec, taskVersion, previous }: ServiceRecord,
  stored: readonly VirtualService[],
  tasks: readonly TaskRecord[],
): readonly MeshPort[] {
  // While an update is paused, tasks restart with the previous version.
  const versions = new Set(tasks.filter((task) => !hasEnded(task)).map((task) => task.spec.version));
  versions.add(previous?.taskVersion ?? taskVersion).delete(taskVersion);
  const key = ({ protocol, hostPort, on }: MeshPort) => `${protocol} ${hostPort} ${on}`;
  const known = new Map(stored.flatMap(({ ports }) => ports.map((port) => [key(port), port])));
  return meshPorts(spec.Ports).map((port) => {
    const before = known.get(key(port)) ?? port;
    const oldTargets = [...versions]
      .sort((a, b) => a - b)
      .map((version) => ({ version, port: targetPortOf(before, { version }) }))
      .filter((old) => old.port !== port.port);
    return oldTargets.length === 0 ? port : { ...port, oldTargets };
  });
}

/**
 * Throws INVALID_PORT if a change replaces a working port with one that the running tasks don't listen on. A change
 * that also replaces the tasks is checked by the rolling update instead.
 */
export function checkTargetPorts(
  { spec, taskVersion }: ServiceRecord,
  before: ServiceRecord,
  tasks: readonly TaskRecord[],
): void {
  const running = tasks.filter(
    (task) => task.spec.version === taskVersion && task.status.state === "running",
  );
  const open = [...new Set(running.flatMap(({ status }) => status.listeners?.open ?? []))];
  if (open.length >= maxListedPorts) return; // the list may be incomplete
  // After a failed update, the running tasks still use the ports of the version before it.
  const current = before.taskVersion === taskVersion ? before.spec : (before.previous ?? before).spec;
  const without = (routes: readonly Route[], others: readonly Route[]) =>
    routes.filter(({ name, port }) => !others.some((other) => other.name === name && other.port === port));
  const lost = without(routesOf(current), routesOf(spec)).find(({ port }) => open.includes(port));
  const closed = without(routesOf(spec), routesOf(current)).find(
    ({ port }) => port < firstEphemeralPort && !open.includes(port),
  );
  if (lost !== undefined && closed !== undefined)
    throw new WeftError(
      "INVALID_PORT",
      `cannot forward ${closed.name} to port ${closed.port}: the tasks of ${spec.Name} listen on ${open.join(", ")}, not on ${closed.port}. Correct the port, or change it together with the image, command or configuration that opens it`,
    );
}

/** A way for clients to reach a TCP port of a service's tasks. */
interface Route {
  readonly name: string;
  readonly port: number;
}

function routesOf(spec: ServiceSpec): readonly Route[] {
  return [
    ...spec.Ports.filter(({ Protocol }) => Protocol === "tcp").map(({ Published, Target }) => ({
      name: `published port ${Published}`,
      port: Target,
    })),
    ...(proxyPortsOf(spec) ?? []).map((port) => ({ name: "Traefik's requests", port })),
  ];
}
