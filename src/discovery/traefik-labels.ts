import type { Swarm } from "./swarm.ts";

type Service = Swarm["services"][number];

/**
 * Adds the label by which Traefik sends a service's requests to its VIP (doc.traefik.io/traefik, "Docker Swarm", `lbswarm`). Traefik asks
 * for the tasks only every 15 seconds, so it would send requests to tasks that have ended. The VIP follows them at once.
 *
 * A user's own label stays. So do the tasks' addresses if the user wants sticky sessions, because Traefik has to choose the task then.
 */
export function withVipLabel(service: Service, userAgent = ""): Service {
  const { Labels } = service.Spec;
  const keys = Object.keys(Labels)
    .map((key) => key.toLowerCase())
    .filter((key) => key.startsWith("traefik."));
  const isChosen = keys.some((key) => key.endsWith(".lbswarm") || key.includes(".sticky"));
  if (keys.length === 0 || isChosen || service.Endpoint.VirtualIPs.length === 0) return service;
  // Traefik skips a service that has labels of both families. It knows the family `swarm` since version 3.2.2.
  const isOld = /^Traefik v?(2\.|3\.[01]\.|3\.2\.[01]\b)/.test(userAgent);
  const family = isOld || keys.some((key) => key.startsWith("traefik.docker.")) ? "docker" : "swarm";
  return {
    ...service,
    Spec: { ...service.Spec, Labels: { ...Labels, [`traefik.${family}.lbswarm`]: "true" } },
  };
}
