import type { AnyRoute } from "../route.ts";

/** Changes that take effect only if every node receives them. Tasks and their data are among them. */
const clusterChanges = /^\/v1\/(services|stacks|polic|rebalance|cluster\/volumes\/)/;

/** Makes a route refuse to change the cluster while it is partly upgraded. */
export function withUpgradeCheck(route: AnyRoute): AnyRoute {
  if (route.method === "GET" || !clusterChanges.test(route.path)) return route;
  return {
    ...route,
    async run(service, input) {
      await service.cluster.requireUpgraded();
      return route.run(service, input);
    },
  };
}
