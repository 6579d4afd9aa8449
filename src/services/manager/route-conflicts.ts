// Decides whether a change would take traffic from another stack behind Traefik. Traefik drops a router or middleware
// that two containers define differently, balances over all containers that define a service, and picks either of two
// routers that match with the same priority. The rule compares the conflicts before and after the change and refuses
// only new ones, so that a conflict never locks a stack out of its own deploys.

import { groupBy, WeftError } from "../../core/index.ts";
import { composeNamesOf } from "../model/traefik-config.ts";
import type { NameClaim, RequestClaim, RouteClaims } from "./route-claims.ts";

/** One version of a service with Traefik labels. Services outside any stack count as one stack. */
export interface Claimant extends RouteClaims {
  readonly service: string;
  readonly stack: string | undefined;
  /** The Traefik services that share a network with it. */
  readonly proxies: readonly string[];
}

export interface RouteChange {
  readonly before: readonly Claimant[];
  readonly after: readonly Claimant[];
  /** The services that the request applies. */
  readonly requested: ReadonlySet<string>;
  /** The user's consent to a handover. */
  readonly takesRoutes: boolean;
}

interface Conflict {
  readonly subject: string;
  /** 1 if Traefik prefers the first service, -1 if it prefers the second, and otherwise 0. */
  readonly rank: number;
  /** Whether the second service's requests keep being served, so that consent is enough. */
  readonly isHandover: boolean;
  readonly message: string;
}

/** Returns an error for each conflict that a change creates, and the service that should be edited. */
export function newConflicts({ before, after, requested, takesRoutes }: RouteChange) {
  // A proxy that joins a network can bring together services that the request doesn't change.
  const proxiesBefore = groupBy(before, ({ service }) => service);
  const gainsProxy = ({ service, proxies }: Claimant) =>
    proxies.some((proxy) => !proxiesBefore.get(service)?.some((old) => old.proxies.includes(proxy)));
  const affected = new Set([...requested, ...after.filter(gainsProxy).map(({ service }) => service)]);
  const known = new Set(conflictsAmong(before, affected).map(({ key }) => key));
  const problems: { readonly service: string; readonly error: WeftError }[] = [];
  for (const { key, service, rank, isHandover, message } of conflictsAmong(after, affected)) {
    if (known.has(key) || (takesRoutes && (isHandover || (rank !== 0 && !requested.has(service))))) continue;
    known.add(key);
    const intro = requested.has(service) ? "" : "change this service before the proxy joins its network. ";
    problems.push({ service, error: new WeftError("TRAEFIK_CONFLICT", intro + message) });
  }
  return problems;
}

/** Lists each conflict that exists, once. A handover is none, because the preferred service gets the requests. */
export function standingConflicts(all: readonly Claimant[]) {
  const conflicts = conflictsAmong(all, new Set(all.map(({ service }) => service)));
  const ties = conflicts.filter(({ rank }) => rank === 0);
  return Array.from(groupBy(ties, ({ key }) => key).values(), ([first]) => first);
}

/** Lists the conflicts of some services. `key` is the same from both sides, and if a stack renames its service. */
function conflictsAmong(all: readonly Claimant[], services: ReadonlySet<string>) {
  const pairs = all
    .filter(({ service }) => services.has(service))
    .values()
    .flatMap((own) => all.filter((other) => mayMeet(own, other)).map((other) => [own, other] as const));
  return pairs
    .flatMap(([own, other]) =>
      [
        ...own.names.flatMap((a) => other.names.flatMap((b) => nameConflict(own, a, other, b) ?? [])),
        ...own.requests.flatMap((a) =>
          other.requests.flatMap((b) => requestConflict(own, a, other, b) ?? []),
        ),
      ].map((conflict) => {
        const side = ({ stack, service }: Claimant, rank: number) => `${stack ?? service} ${rank}`;
        const sides = [side(own, conflict.rank), side(other, -conflict.rank)].sort();
        return {
          ...conflict,
          service: own.service,
          other: other.service,
          key: [conflict.subject, ...sides].join(),
        };
      }),
    )
    .toArray();
}

/**
 * A service without a proxy may get any, so two stacks are apart only if they have different ones. Within a stack,
 * such a service is more likely a worker that shares a YAML anchor with the app.
 */
function mayMeet(a: Claimant, b: Claimant): boolean {
  if (a.service === b.service) return false;
  const unproxied = [a, b].filter(({ proxies }) => proxies.length === 0).length;
  return unproxied > (a.stack === b.stack ? 1 : 0) || a.proxies.some((one) => b.proxies.includes(one));
}

function nameConflict(own: Claimant, a: NameClaim, other: Claimant, b: NameClaim): Conflict | undefined {
  const { protocol, kind, name, definition } = a;
  if (name !== b.name || kind !== b.kind || protocol !== b.protocol || b.definition === undefined)
    return undefined;
  const isSameStack = own.stack === other.stack;
  const isShareable = isSameStack || (kind !== "routers" && kind !== "services");
  if (isShareable && (definition ?? b.definition) === b.definition) return undefined;
  const subject = `Traefik ${protocol.toUpperCase()} ${kind.slice(0, -1)} ${name}`;
  if (definition === undefined) {
    const message = `${subject} belongs to ${other.service}. Remove the router's service label, or add --take-routes to send requests there`;
    return { subject: `a reference to ${subject}`, rank: 1, isHandover: true, message };
  }
  const problem = isShareable
    ? `has different settings in ${other.service}, so Traefik would drop both`
    : `is also defined by ${other.service}, and Traefik can't keep the two apart`;
  const alternative = isSameStack
    ? `. Or remove ${other.service}${own.stack === undefined ? "" : " from the file, and add --prune"}`
    : "";
  return {
    subject,
    rank: 0,
    isHandover: false,
    message: `${subject} ${problem}. ${howToRename(own, a, isSameStack)}${alternative}`,
  };
}

function howToRename(
  { service, stack }: Claimant,
  { name, isDerived }: NameClaim,
  isSameStack: boolean,
): string {
  if (isDerived) return "Traefik derives this name from the service's, so rename the service";
  if (stack === undefined) return `Rename it to ${service}-${name} in this service's labels`;
  const asList = "the labels as a list of KEY=VALUE, because variables aren't expanded in keys";
  if (name.includes("$")) return `Write ${asList}`;
  const suffix = isSameStack ? `-${composeNamesOf(service, stack).service}` : "";
  const where = isSameStack ? "this service's labels" : "every label that defines or uses it";
  return `Rename it to \${COMPOSE_PROJECT_NAME}-${name}${suffix} in ${where}, and write ${asList}`;
}

function requestConflict(
  own: Claimant,
  a: RequestClaim,
  other: Claimant,
  b: RequestClaim,
): Conflict | undefined {
  if (own.stack === other.stack || a.protocol !== b.protocol || (a.host ?? b.host) !== b.host)
    return undefined;
  const isApart =
    b.entryPoints.length > 0 &&
    a.entryPoints.length > 0 &&
    !a.entryPoints.some((one) => b.entryPoints.includes(one));
  const [path, otherPath] = [a.path ?? "/", b.path ?? "/"];
  const isSame = a.host === b.host && path.replace(/\/$/, "") === otherPath.replace(/\/$/, "");
  const rank = Math.sign(a.priority - b.priority);
  // Traefik tries the longer rule first, even if it is less specific.
  const hides = !a.isPartial && otherPath.startsWith(path) && rank >= 0;
  if (isApart || !(isSame || hides)) return undefined;

  const subject =
    a.protocol === "http"
      ? `requests for ${b.host ?? "*"}${otherPath}`
      : `${a.protocol.toUpperCase()} traffic for ${b.host ?? "its entry point"}`;
  const label = (priority: number) =>
    `the label traefik.${a.protocol}.routers.${a.router}.priority=${priority}`;
  // A priority of 0 means the default.
  const fix = isSame
    ? `Use another ${a.protocol === "udp" ? "entry point" : "host, or check your env file"}`
    : `To leave them there, set ${label(b.priority - 1 || -1)}`;
  const outrank = rank > 0 ? "" : `set ${label(b.priority + 1 || 1)} and `;
  const handover =
    a.protocol === "udp" ? `remove its router from ${other.service} first` : `${outrank}add --take-routes`;
  const message = `router ${a.router} claims ${subject}, which ${other.service} serves. ${fix}. To take over, ${handover}`;
  return { subject, rank, isHandover: rank > 0, message };
}
