import { z } from "zod";
import type { AnyRoute } from "../route.ts";

/** The Docker and Podman command for each operation that only a container's own engine can perform. */
const engineCommands: Readonly<Record<string, string>> = {
  startContainer: "start",
  stopContainer: "stop",
  restartContainer: "restart",
  killContainer: "kill",
  removeContainer: "rm",
  waitContainer: "wait",
  attachContainer: "attach",
  containerProcesses: "top",
  logs: "logs",
  connect: "network connect",
  disconnect: "network disconnect",
};

const NetworkBody = z.object({ Container: z.string() });

/** Makes a route reject containers that belong to another engine, if weft cannot act on them. */
export function withOwnerCheck(route: AnyRoute): AnyRoute {
  const command = engineCommands[route.operation];
  if (command === undefined) return route;
  return {
    ...route,
    run(service, input) {
      const isInPath = route.path.includes("{container}");
      service.checkOwner(isInPath ? input.reference : NetworkBody.parse(input.body).Container, command);
      return route.run(service, input);
    },
  };
}
