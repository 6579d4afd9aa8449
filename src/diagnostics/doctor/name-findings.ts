import { defineFindings, type Finding } from "../../api/index.ts";
import { type Controller, findIgnoringCase } from "../../network/cnm/index.ts";

const finding = defineFindings({
  "name-collision/shadowed-by-service": (a: { network: string; service: string; container: string }) => [
    "warning",
    `on network ${a.network}, this name resolves to service ${a.service} instead of container ${a.container}`,
    "use a different name or alias for the container or the service",
  ],
});

/**
 * Reports local containers whose name or alias is shadowed by a service on the same network. The service wins
 * regardless of creation order. Only the container's host can detect this, because managers don't track
 * containers.
 */
export function shadowedNameFindings(
  controller: Pick<Controller, "services" | "sandboxes" | "network">,
): readonly Finding[] {
  const services = controller.services();
  return controller.sandboxes().flatMap((sandbox) =>
    sandbox.endpoints().flatMap((endpoint) => {
      const { network, aliases, join } = endpoint.record();
      if (join?.backend !== undefined) return []; // skip tasks, whose aliases may legitimately match their service's name
      const onNetwork = services.filter((service) => service.network === network);
      return [...new Set([sandbox.containerId, ...aliases])].flatMap((name): readonly Finding[] => {
        const owner = onNetwork.find(
          (service) => findIgnoringCase([service.name, ...service.aliases], name) !== undefined,
        );
        if (owner === undefined) return [];
        return [
          finding("name-collision/shadowed-by-service", name, {
            network: controller.network(network).name,
            service: owner.name,
            container: sandbox.containerId,
          }),
        ];
      });
    }),
  );
}
