import type { Finding } from "../../api/index.ts";
import type { ClusterNode } from "../../cluster/index.ts";
import type { Controller, Sandbox } from "../../cnm/index.ts";
import { type ContainerRegistry, deafness, listenersIn } from "../../containers/index.ts";
import { taskLabel } from "../../core/index.ts";
import { type ServiceStatus, Services } from "../../services/index.ts";
import { lossFindings } from "../probes/losses.ts";
import type { NodeProber } from "../probes/node-prober.ts";

/** Probes the other nodes, and reports what keeps clients from servers. A manager also reports the services. */
export async function checkTraffic({
  node,
  prober,
  controller,
  registry,
}: {
  readonly node: ClusterNode;
  readonly prober: NodeProber;
  readonly controller: Controller;
  readonly registry: ContainerRegistry;
}): Promise<readonly Finding[]> {
  await prober.probeNow();
  const isTask = ({ id }: Sandbox) => registry.get(id)?.config.Labels[taskLabel] !== undefined;
  return [
    ...lossFindings(node.records, prober.losses()),
    ...(node.isManager ? serviceFindings(Services.of(node.manager).status()) : []),
    ...listenerFindings(controller.sandboxes().filter((sandbox) => !isTask(sandbox))),
  ];
}

const listenAdvice =
  "let the server listen on 0.0.0.0 and on that port, or publish the port on which it listens";

/** Reports the containers whose servers do not listen where their published ports lead. The manager reports those of services. */
function listenerFindings(sandboxes: readonly Sandbox[]): readonly Finding[] {
  return sandboxes.flatMap((sandbox) => {
    const { why, isSilent, isReady } = deafness(
      sandbox.ports(),
      sandbox.endpoints(),
      listenersIn(sandbox.key),
    );
    // A container that listens nowhere may still be starting.
    return why === ""
      ? []
      : {
          Check: `container ${sandbox.containerId}`,
          Level: isSilent || isReady ? "warning" : "problem",
          Found: `it ${why}`,
          Advice: listenAdvice,
        };
  });
}

function portAdvice(problem: string): string {
  if (problem.includes(" listens ")) return listenAdvice;
  if (problem.includes(" open nowhere"))
    return "give a node such an address, or publish the port at another one";
  return "free the port on that node";
}

/** Reports the services that lack tasks, whose update has paused, or whose published ports do not work. */
function serviceFindings(services: readonly ServiceStatus[]): readonly Finding[] {
  return services.flatMap(({ spec: { Name }, problems, closedPorts, update }) => {
    const problem = (all: readonly string[], Advice: string): Finding[] =>
      all.slice(0, 1).map((first) => ({
        Check: `service ${Name}`,
        Level: first.endsWith("(UDP)") ? "warning" : "problem", // many servers leave a UDP port closed
        Found: all.length > 1 ? `${first} (and ${all.length - 1} more)` : first,
        Advice,
      }));
    return [
      ...problem(
        update?.state === "paused" ? [`its update is paused: ${update.message}`] : [],
        `mend the cause and update it again, or run weft service rollback ${Name}`,
      ),
      ...problem(problems, `see weft service ps ${Name} and weft service logs ${Name}`),
      ...problem(closedPorts, portAdvice(closedPorts[0] ?? "")),
    ];
  });
}
