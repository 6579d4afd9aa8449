import type { ServiceSpecInput } from "../../api/index.ts";
import { discoverySocketPath, isDiscoverySocket, isDockerSocket } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";

/** Only managers can list the cluster's tasks. */
const onManager = "node.role==manager";

/**
 * If `isRequested` now or by an earlier deploy, gives the services that mount the Docker socket weft's substitute, and
 * places them on managers. Otherwise throws ExitError if the stack's own Traefik needs it.
 */
export async function withDiscoverySocket(
  context: CliContext,
  services: ServiceSpecInput[],
  isRequested: boolean,
): Promise<ServiceSpecInput[]> {
  const users = services.filter(({ Container }) =>
    Container?.Command?.Mounts?.some(({ Source = "" }) => isDockerSocket(Source)),
  );
  if (users.length === 0) return services;
  const chosen = isRequested ? users : await withSubstitute(context, users);
  const proxy = users.find(
    (one) => !chosen.includes(one) && /(^|\/)traefik([:@]|$)/.test(one.Container?.Command?.Image ?? ""),
  );
  const backend = services.find((one) => one !== proxy && hasRouter(one));
  if (proxy !== undefined && backend !== undefined)
    throw new ExitError(
      1,
      `service ${proxy.Name} mounts the Docker socket, which doesn't list ${backend.Name} across the cluster. Deploy with --discovery-socket`,
    );

  const path = discoverySocketPath((await context.client.info()).RunDir);
  return services.map((spec) => {
    if (!chosen.includes(spec)) return spec;
    const { Constraints = [], Container } = spec;
    const Mounts = Container?.Command?.Mounts?.map((mount) =>
      isDockerSocket(mount.Source ?? "") ? { ...mount, Source: path } : mount,
    );
    const isPlaced = Constraints.some((one) => one.replaceAll(" ", "") === onManager);
    return {
      ...spec,
      Constraints: isPlaced ? Constraints : [...Constraints, onManager],
      Container: { ...Container, Command: { ...Container?.Command, Mounts } },
    };
  });
}

/** Returns the services that already have it. Forgetting the flag must not hand a proxy the real socket. */
async function withSubstitute({ client }: CliContext, users: readonly ServiceSpecInput[]) {
  const deployed = (await client.services({})).filter(({ Spec }) =>
    Spec.Container.Command.Mounts.some(({ Source }) => isDiscoverySocket(Source)),
  );
  return users.filter(({ Name }) => deployed.some(({ Spec }) => Spec.Name === Name));
}

function hasRouter({ Labels, Container }: ServiceSpecInput): boolean {
  return Object.keys({ ...Labels, ...Container?.Labels }).some((key) =>
    /^traefik\.\w+\.routers\./i.test(key),
  );
}
