import { maxMessageLength, type NodeDeps, type NodeJob } from "../../cluster/index.ts";
import { deepEqual, messageOf } from "../../core/index.ts";
import type { VirtualService } from "../../network/load-balancer/index.ts";
import { reportTasks } from "../manager/routes.ts";
import { type ClosedPort, maxReports } from "../model/protocol.ts";
import { nodesWithTasks, virtualTable } from "../model/records.ts";

/** Returns the job that syncs load balancing to this host and reports ports it could not publish. */
export function balancingJob({ records, controller, managers, networkError }: NodeDeps): NodeJob {
  let reported: readonly ClosedPort[] | undefined;
  const hasTasks = (service: VirtualService) =>
    records.networks.some(({ id }) => id === service.network) && nodesWithTasks(records, service).size > 0;
  const run = async () => {
    const services = [...records.all(virtualTable).values()];
    const closed = await controller.setServices(services, hasTasks);
    const problems = closed.map(({ service, error }) => ({
      Service: service.id,
      Message: messageOf(networkError(service.network) ?? error).slice(0, maxMessageLength),
    }));
    const ClosedPorts = [...problems, ...missingAddresses(controller, services)].slice(0, maxReports);
    if (services.length === 0 || deepEqual(ClosedPorts, reported)) return;
    await managers.call(reportTasks, { Tasks: [], ClosedPorts });
    reported = ClosedPorts;
  };
  return { name: "services", run };
}

function missingAddresses(
  controller: NodeDeps["controller"],
  services: readonly VirtualService[],
): readonly ClosedPort[] {
  return services.flatMap(({ id, ports }) =>
    [...new Set(ports.flatMap(({ on }) => on ?? []))]
      .filter((on) => controller.selectedAddresses(on).length === 0)
      .map((on) => ({ Service: id, Message: `the node has no address that matches ${on}`, Lacks: on })),
  );
}
