// Decides which port of a replica gets a GET request. Other servers may take one for an attack, or log it as an error,
// so weft needs a reason to expect HTTP. The rule is in docs/reference/diagnostics.md. These are pure functions.

import { type ServiceSpec, TraceHttp } from "../../../api/index.ts";
import { claimsOf, traefikLabelsOf } from "../../../services/index.ts";
import type { ContainerState } from "../protocol/application-rpcs.ts";

/** The label that overrides the rule: `PORT`, `PORT/PATH` or `none`. */
export const httpLabel = "weft.http";

/** Requests that Traefik sends to a service. */
export interface Route {
  readonly router: string;
  readonly host: string | undefined;
  readonly path: string;
}

/** The request for one replica. */
export interface HttpTarget {
  readonly port: number;
  /** The name that real clients use, if weft knows it. */
  readonly host: string | undefined;
  readonly Path: string;
  readonly TLS: boolean;
  /** Set if a label says that the port serves HTTP, rather than only its number. */
  readonly isDeclared: boolean;
}

const tlsPorts = [443, 8443];

/** Whether a port is one that HTTP servers use by convention. 8009 is AJP, and 9000 is often FastCGI. */
export function isHttpPort(port: number): boolean {
  const isInRange = (port >= 8000 && port <= 8008) || (port >= 8080 && port <= 8090);
  return isInRange || [80, 3000, 3001, 4000, 5000, 8888, ...tlsPorts].includes(port);
}

export function isTlsPort(port: number): boolean {
  return tlsPorts.includes(port);
}

/** Returns the routes of a service that a plain GET matches, those with the shortest path first. */
export function routesOf(spec: ServiceSpec | undefined): readonly Route[] {
  if (spec === undefined || /^(false|f|0)$/i.test(traefikLabelsOf(spec).get("traefik.enable") ?? ""))
    return [];
  // A rule may also have regular expressions, which claims treat as literals.
  return claimsOf(spec, undefined)
    .requests.filter(({ protocol, isPartial }) => protocol === "http" && !isPartial)
    .map(({ router, host, path = "/" }) => ({ router, host, path }))
    .filter(({ host = "any", path }) => /^[\w.-]+$/.test(host) && /^\/[\w./~-]{0,200}$/.test(path))
    .sort((a, b) => a.path.length - b.path.length);
}

/** Returns the request for a replica, or undefined if it isn't known to serve HTTP. */
export function httpTargetOf(
  { ports, published, httpLabel: label }: Pick<ContainerState, "ports" | "published" | "httpLabel">,
  spec: ServiceSpec | undefined,
): HttpTarget | undefined {
  const labels = [...(spec ? traefikLabelsOf(spec) : [])].filter(([key]) => key.startsWith("traefik.http."));
  const setting = (suffix: string) => labels.find(([key]) => key.endsWith(suffix))?.[1];
  const [route] = routesOf(spec);
  const scheme = setting(".server.scheme");
  const Path = setting(".stripprefix.prefixes") === undefined ? (route?.path ?? "/") : "/";
  const target = (port: number, isDeclared: boolean) => {
    const TLS = scheme === undefined ? isTlsPort(port) : scheme === "https";
    return { port, host: route?.host, Path, TLS, isDeclared };
  };

  const override = label ?? spec?.Labels[httpLabel];
  const [, digits, path] = /^([1-9]\d{0,3}|[1-5]\d{4})(\/.*)?$/.exec(override ?? "") ?? [];
  if (digits !== undefined)
    return { ...target(Number(digits), true), Path: TraceHttp.shape.Path.catch(Path).parse(path) };
  if (override === "none" || scheme === "h2c") return undefined;

  const open = ports.filter(({ address }) => address !== undefined).map(({ port }) => port);
  const [only] = open.length === 1 ? open : [];
  const routed = labels.length === 0 ? undefined : Number(setting(".server.port") ?? only);
  if (routed !== undefined && open.includes(routed)) return target(routed, true);
  const isPublishedAsHttp = (port: number) =>
    published.some((one) => one.port === port && [80, 443].includes(one.hostPort));
  const port = open.find(isPublishedAsHttp) ?? open.find(isHttpPort);
  return port === undefined ? undefined : target(port, false);
}
