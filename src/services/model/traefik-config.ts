// Reads Traefik's settings from a service's spec.

import type { ServiceSpec } from "../../api/index.ts";

/** Returns a service's Traefik labels, with keys in lowercase. */
export function traefikLabelsOf({ Labels, Container }: ServiceSpec): ReadonlyMap<string, string> {
  const entries = Object.entries({ ...Labels, ...Container.Labels });
  return new Map(
    entries.flatMap(([key, value]) => (/^traefik\./i.test(key) ? [[key.toLowerCase(), value]] : [])),
  );
}

/** Returns the start of each router's labels, such as `traefik.http.routers.web.`. */
export function routerPrefixes(labels: ReadonlyMap<string, string>): string[] {
  return [...new Set(labels.keys().flatMap((key) => /^traefik\.\w+\.routers\.[^.]+\./.exec(key) ?? []))];
}

/** Returns Traefik's `providers` options from arguments and variables, in lowercase and without that prefix. */
export function providerSettings({ Container: { Command } }: ServiceSpec): readonly string[] {
  const variables = Command.Env.map((one) => one.replace(/^TRAEFIK_/, "--").replaceAll("_", "."));
  return [...Command.Args, ...variables].flatMap(
    (one) => /^--providers\.(.*)/.exec(one.toLowerCase())?.[1] ?? [],
  );
}

/** Whether a service runs Traefik, as far as its image's name and its settings tell. */
export function isTraefik(spec: ServiceSpec): boolean {
  return (
    /(^|\/)traefik([:@]|$)/.test(spec.Container.Command.Image ?? "") || providerSettings(spec).length > 0
  );
}

/** Whether a service is a Traefik that reaches the Docker socket through a socket proxy. */
export function usesRelay(spec: ServiceSpec): boolean {
  return providerSettings(spec).some((one) => /^(docker|swarm)\.endpoint=(?!unix:)/.test(one));
}

/** Returns the Compose project and service that a task is presented as. Traefik derives its default names from them. */
export function composeNamesOf(name: string, stack: string | undefined) {
  return {
    project: stack ?? "weft",
    service: name.slice(name.startsWith(`${stack}_`) ? `${stack}_`.length : 0),
  };
}
