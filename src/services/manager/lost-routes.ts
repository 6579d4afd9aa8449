// Traefik drops a router that it can't use, and its clients get a 404. The labels that cause this are known in advance.

import { type Finding, findingText, type ServiceSpec } from "../../api/index.ts";
import { stackLabel, WeftError } from "../../core/index.ts";
import { routerPrefixes, traefikLabelsOf } from "../model/traefik-config.ts";
import { missingSocket, type ProxySetup, routingProblems } from "./proxy-warnings.ts";

interface LostRoute {
  readonly service: string;
  readonly error: WeftError;
}

/** Another stack's deploy can supply these, and may have to come second, as when it joins this one's network. */
const suppliedLater: readonly Finding["Reason"][] = [
  "service/proxy-no-shared-network",
  "service/proxy-unknown-middleware",
  "service/proxy-unknown-service",
];

/** Returns an error for each service that Traefik would stop serving, or whose new router could never work. */
export function lostRoutes(before: ProxySetup, after: ProxySetup): readonly LostRoute[] {
  const known = new Set(before.backends.flatMap(routersOf));
  const served = servedIn(before);
  const [worked, works] = [new Set(served.flatMap(routersOf)), new Set(servedIn(after).flatMap(routersOf))];
  const blinded = after.services
    .filter(({ Name }) => worked.size > 0 && before.proxies.some(({ spec }) => spec.Name === Name))
    .flatMap((spec) => missingSocket(spec).map((problem) => lost(spec, findingText(problem))));
  const dropped = after.backends.flatMap((spec) => {
    // A worker that extends its server has a copy of the router, which needn't work.
    const broken = routersOf(spec).filter((router) => !works.has(router));
    if (broken.length === 0) return [];
    const wasServed = served.some(({ Name }) => Name === spec.Name) || broken.some((one) => worked.has(one));
    const isNew = broken.some((router) => !known.has(router));
    const problem = routingProblems(spec, after).find(
      ({ Reason }) => wasServed || (isNew && !suppliedLater.includes(Reason)),
    );
    if (problem === undefined) return [];
    return lost(spec, `${findingText(problem)}. If Traefik shouldn't serve it, set traefik.enable=false`);
  });
  return [...blinded, ...dropped];
}

function lost({ Name }: ServiceSpec, message: string): LostRoute {
  return { service: Name, error: new WeftError("TRAEFIK_UNROUTABLE", message) };
}

function servedIn(setup: ProxySetup): readonly ServiceSpec[] {
  if (setup.proxies.length === 0) return [];
  return setup.backends.filter(
    (spec) => routersOf(spec).length > 0 && routingProblems(spec, setup).length === 0,
  );
}

/** Names include the stack, since stacks behind separate proxies can use the same ones. */
function routersOf(spec: ServiceSpec): string[] {
  return routerPrefixes(traefikLabelsOf(spec)).map((prefix) => `${spec.Labels[stackLabel]}/${prefix}`);
}
