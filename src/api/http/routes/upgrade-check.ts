import type { AnyRoute } from "../route.ts";

/** The paths of changes that take effect only if every node receives them. */
const clusterChanges = [
  "/v1/services",
  "/v1/stacks",
  "/v1/rebalance",
  "/v1/policies",
  "/v1/policy-removals",
  "/v1/cluster/volumes/",
  "/v1/cluster/keys/",
  "/v1/cluster/ca/",
];

/** Makes a route refuse to change the cluster while it is partly upgraded. */
export function withUpgradeCheck(route: AnyRoute): AnyRoute {
  if (route.method === "GET" || !clusterChanges.some((path) => route.path.startsWith(path))) return route;
  return {
    ...route,
    async run(service, input) {
      await service.cluster.requireUpgraded();
      return route.run(service, input);
    },
  };
}
