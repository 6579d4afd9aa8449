import { checkOf, type Finding } from "../../api/index.ts";
import { type Controller, sameName } from "../../cnm/index.ts";

/**
 * Reports this host's containers whose name or alias a service has too. The service wins on their network, whichever came first. Only the
 * container's host can tell, because the managers know no containers.
 */
export function hiddenNameFindings(
  controller: Pick<Controller, "services" | "sandboxes" | "network">,
): readonly Finding[] {
  const services = controller.services();
  return controller.sandboxes().flatMap((sandbox) =>
    sandbox.endpoints().flatMap((endpoint) => {
      const { network, aliases, join } = endpoint.record();
      if (join?.backend !== undefined) return []; // clients of a task mean its service, also if an engine calls the task's host name an alias
      const near = services.filter((service) => service.network === network);
      return [...new Set([sandbox.containerId, ...aliases])].flatMap((name): readonly Finding[] => {
        const holder = near.find(
          (service) => sameName([service.name, ...service.aliases], name) !== undefined,
        );
        if (holder === undefined) return [];
        return [
          {
            ...checkOf("name-collision", name),
            Level: "warning",
            Found: `on network ${controller.network(network).name}, it leads to service ${holder.name} and not to container ${sandbox.containerId}`,
            Advice: "give the container or the service another name or alias",
          },
        ];
      });
    }),
  );
}
