import { OpenApiDocument } from "../../schema/index.ts";
import { Application } from "../app.ts";
import { openApiDocument } from "../openapi.ts";
import { readOnlyRoute } from "../read-only/read-only-route.ts";
import { type AnyRoute, route } from "../route.ts";
import { channelRoutes } from "./channel-routes.ts";
import { clusterRoutes } from "./cluster-routes.ts";
import { containerRoutes } from "./container-routes.ts";
import { engineRoutes } from "./engine-routes.ts";
import { explainRoutes } from "./explain-routes.ts";
import { hostRoutes } from "./host-routes.ts";
import { imageRoutes } from "./image-routes.ts";
import { networkRoutes } from "./network-routes.ts";
import { withOwnerCheck } from "./owner-check.ts";
import { policyRoutes } from "./policy-routes.ts";
import { secretRoutes } from "./secret-routes.ts";
import { serviceRoutes } from "./service-routes.ts";
import { stackRoutes } from "./stack-routes.ts";
import { withUpgradeCheck } from "./upgrade-check.ts";
import { volumeRoutes } from "./volume-routes.ts";
import { webhookRoutes } from "./webhook-routes.ts";

const openApiRoute = route({
  method: "GET",
  path: "/v1/openapi.json",
  operation: "openapi",
  summary: "Returns the OpenAPI specification.",
  response: { kind: "json", status: 200, schema: OpenApiDocument },
  notMeasured: true,
  run: () => openApi(),
});

export const routes: readonly AnyRoute[] = [
  ...hostRoutes,
  ...explainRoutes,
  ...networkRoutes,
  ...policyRoutes,
  ...containerRoutes,
  ...imageRoutes,
  ...volumeRoutes,
  ...clusterRoutes,
  ...secretRoutes("secret"),
  ...secretRoutes("config"),
  ...serviceRoutes,
  ...stackRoutes,
  ...webhookRoutes,
  ...channelRoutes,
  ...engineRoutes,
  openApiRoute,
].map((one) => withUpgradeCheck(withOwnerCheck(one)));

let document: Readonly<Record<string, unknown>> | undefined;

/** Returns the OpenAPI 3.1 document for {@link routes}, as in docs/reference/openapi.json. */
export function openApi(): Record<string, unknown> {
  document ??= openApiDocument(routes);
  return document;
}

/** Handles requests on the daemon's Unix socket. */
export const hostApplication = new Application(routes);

/** Handles requests on the socket for read-only users. */
export const readOnlyApplication = new Application(routes.map(readOnlyRoute));
