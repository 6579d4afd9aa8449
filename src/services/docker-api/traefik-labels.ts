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
