// Traefik drops a router that it can't use, and its clients get a 404. The labels that cause this are known in advance.

import { type Finding, findingText, type ServiceSpec } from "../../api/index.ts";
import { stackLabel, WeftError } from "../../core/index.ts";
import { routerPrefixes, traefikLabelsOf } from "../model/traefik-config.ts";
import { type ProxySetup, routingProblems } from "./proxy-warnings.ts";

/**
 * Returns an error for each service with a router that would stop working, or a new one that wouldn't work. A router
 * that is unusable already blocks nothing. Nor does a copy of one that works, as on a worker that extends its server.
 */
export function lostRoutes(
  before: ProxySetup,
  after: ProxySetup,
): readonly { readonly service: string; readonly error: WeftError }[] {
  const known = new Set(before.backends.flatMap(routersOf));
  const [worked, works] = [workingRouters(before), workingRouters(after)];
  return after.backends.flatMap((spec) => {
    const broken = routersOf(spec).filter((router) => !works.has(router));
    const [problem] = broken.length > 0 ? routingProblems(spec, after) : [];
    if (problem === undefined) return [];
    const isLost = (router: string) => worked.has(router) || (!known.has(router) && !awaitsExposure(problem));
    if (!broken.some(isLost)) return [];
    const message = `${findingText(problem)}. If Traefik shouldn't serve it, set traefik.enable=false`;
    return { service: spec.Name, error: new WeftError("TRAEFIK_UNROUTABLE", message) };
  });
}

function workingRouters(setup: ProxySetup): ReadonlySet<string> {
  const isRouted = (spec: ServiceSpec) =>
    setup.proxies.length > 0 && routingProblems(spec, setup).length === 0;
  return new Set(setup.backends.filter(isRouted).flatMap(routersOf));
}

/** Names include the stack, since stacks behind separate proxies can use the same ones. */
function routersOf(spec: ServiceSpec): string[] {
  return routerPrefixes(traefikLabelsOf(spec)).map((prefix) => `${spec.Labels[stackLabel]}/${prefix}`);
}

/** A network can be exposed to a proxy on the host only after the deploy has created it. */
function awaitsExposure({ Args }: Finding): boolean {
  return Args.toExpose !== undefined;
}
