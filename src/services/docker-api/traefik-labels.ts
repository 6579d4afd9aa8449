import type { FilledTask, ServiceRecord } from "../index.ts";
import type { Swarm } from "./swarm.ts";

type Service = Swarm["services"][number];

/**
 * Adds the label that makes Traefik route a service's requests to its VIP (doc.traefik.io/traefik, "Docker
 * Swarm", `lbswarm`). Traefik polls tasks only every 15 seconds, so it would otherwise send requests to
 * stopped tasks, whereas the VIP is updated immediately.
 *
 * Skipped if the user set the label, or enabled sticky sessions, which need Traefik to pick the task.
 */
export function withVipLabel(service: Service, userAgent = ""): Service {
  const { Labels } = service.Spec;
  const keys = Object.keys(Labels)
    .map((key) => key.toLowerCase())
    .filter((key) => key.startsWith("traefik."));
  const isOverridden = keys.some((key) => key.endsWith(".lbswarm") || key.includes(".sticky"));
  if (keys.length === 0 || isOverridden || service.Endpoint.VirtualIPs.length === 0) return service;
  // Traefik ignores a service with both traefik.docker.* and traefik.swarm.* labels, and only supports the
  // latter since 3.2.2.
  const isOld = /^Traefik v?(2\.|3\.[01]\.|3\.2\.[01]\b)/.test(userAgent);
  const provider = isOld || keys.some((key) => key.startsWith("traefik.docker.")) ? "docker" : "swarm";
  return {
    ...service,
    Spec: { ...service.Spec, Labels: { ...Labels, [`traefik.${provider}.lbswarm`]: "true" } },
  };
}

export function isTraefikLabel(key: string): boolean {
  return key.toLowerCase().startsWith("traefik.");
}

/** The labels that say how to reach one container. They are the only ones that Traefik lets differ. */
const serverLabel = /^traefik\.\w+\.services\.[^.]+\.loadbalancer\.server\.(port|scheme)$/i;

/**
 * Returns a function that gives the labels of one of a service's `tasks`. Traefik drops a router that two containers
 * define differently, so during an update, all tasks get the Traefik labels of the newest one. A version that never
 * becomes ready therefore changes no route. An old task keeps its own port.
 */
export function sharedLabels(service: ServiceRecord, tasks: readonly FilledTask[]) {
  const [newest] = tasks.toSorted((a, b) => b.spec.serviceVersion - a.spec.serviceVersion);
  // Tasks don't record the labels under `deploy`.
  const serviceLabelsOf = (task: FilledTask | undefined) =>
    (task?.spec.version === service.taskVersion ? service : (service.previous ?? service)).spec.Labels;
  const labelsOf = (task: FilledTask | undefined) => ({
    ...serviceLabelsOf(task),
    ...task?.container.Labels,
  });
  const shared = Object.entries(labelsOf(newest)).filter(([key]) => isTraefikLabel(key));

  return (task: FilledTask): Readonly<Record<string, string>> => {
    const own = labelsOf(task);
    const isOld = task.spec.version !== newest?.spec.version;
    const forTask = (key: string, value: string) => {
      if (!isOld || !serverLabel.test(key)) return value;
      return own[key] ?? (/port$/i.test(key) ? portOf(task, value) : value);
    };
    return Object.fromEntries([
      ...Object.entries(task.container.Labels).filter(([key]) => !isTraefikLabel(key)),
      ...shared.map(([key, value]) => [key, forTask(key, value)]),
    ]);
  };
}

/** Returns the value of a port label that an old task didn't have: the new port, unless it serves another. */
function portOf({ status: { listeners } }: FilledTask, wanted: string): string {
  const { open = [], served = [] } = listeners ?? {};
  return open.includes(Number(wanted)) ? wanted : String(served[0] ?? wanted);
}
