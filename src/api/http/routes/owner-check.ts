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

/** The parameters that change what the suggested command does. */
const Flags = z.object({ force: z.boolean(), signal: z.string(), timeout: z.number() }).partial();
const NetworkBody = z.object({ Container: z.string() });

/** Makes a route reject containers that belong to another engine, if weft cannot act on them. */
export function withOwnerCheck(route: AnyRoute): AnyRoute {
  const command = engineCommands[route.operation];
  if (command === undefined) return route;
  return {
    ...route,
    run(service, input) {
      const { reference, query, body } = input;
      if (route.path.includes("{container}")) service.checkOwner(reference, [command, ...flagsOf(query)]);
      else service.checkOwner(NetworkBody.parse(body).Container, [command, reference]);
      return route.run(service, input);
    },
  };
}

function flagsOf(query: unknown): readonly string[] {
  const { force, signal = "SIGKILL", timeout } = Flags.parse(query ?? {});
  return [
    ...(force ? ["-f"] : []),
    ...(signal === "SIGKILL" ? [] : ["-s", signal]),
    ...(timeout === undefined ? [] : ["-t", String(timeout)]),
  ];
}
