import { type Attach, ContainerCreate, containerLabel } from "../api/index.ts";
import type {
  ContainerConfig,
  ContainerManager,
  ContainerRecord,
  ContainerRegistry,
  EngineMetadata,
  HandoverOptions,
} from "../containers/index.ts";
import { isPodmanNetns } from "../containers/index.ts";
import type { HostNetworks } from "../containers/networking/index.ts";
import { isWeftError, KeyedLock, shortId, WeftError } from "../core/index.ts";
import type { Controller, Endpoint, EndpointRecord } from "../network/cnm/index.ts";
import { formatPortSpec, type PortSpec, parsePortSpecs } from "../network/ports/index.ts";

/** An attach request. Docker's plugin passes structured ports, and the HTTP API passes text. */
type AttachRequest = Omit<Attach, "Ports"> & Pick<ContainerConfig, "Ports">;

export interface AttachmentsInit {
  readonly controller: Pick<Controller, "network">;
  readonly registry: ContainerRegistry;
  readonly manager: ContainerManager;
  readonly networks: Pick<HostNetworks, "connect" | "disconnect">;
}

/**
 * Attaches containers from Docker, Podman and other engines to weft networks. A container has a sandbox for
 * as long as it is on at least one network. `container` is always the engine's container ID.
 */
export class Attachments {
  readonly #init: AttachmentsInit;
  readonly #lock = new KeyedLock();

  constructor(init: AttachmentsInit) {
    this.#init = init;
  }

  /** Connects a container to a network, creating its sandbox if needed. Throws if either step fails. */
  attach(
    { Container, Endpoint, Ports, ...config }: AttachRequest,
    handover?: HandoverOptions,
  ): Promise<Endpoint> {
    const { controller, registry, manager, networks } = this.#init;
    return this.#lock.run(Container, async () => {
      const ports = parsePortSpecs(Ports);
      let record = this.#recordOf(Container);
      // After a reboot, engines reattach the same container ID without detaching it first.
      if (record !== undefined && record.config.Netns !== config.Netns) {
        await manager.removeContainer(record.id, { force: true });
        record = undefined;
      }
      if (record === undefined) {
        const Labels = { ...config.Labels, [containerLabel]: Container };
        const request = {
          ...ContainerCreate.parse({ ...config, Labels, Networks: [Endpoint] }),
          Ports: ports,
        };
        const awaitsLabels = handover !== undefined || isPodmanNetns(config.Netns);
        record = registry.find(
          (await manager.createContainer(request, { start: false, handover, awaitsLabels })).Id,
        );
      } else {
        const published = this.portsOf(Container);
        if (published !== undefined) rejectLatePorts(published, ports);
        else if (ports.length > 0) await manager.describe(record.id, { ports });
        const { Network, ...options } = Endpoint;
        await networks.connect(Network, { ...options, Container: record.id }, handover);
      }
      const network = controller.network(Endpoint.Network);
      const endpoint = this.#endpointsOf(record).find(({ networkId }) => networkId === network.id);
      if (endpoint !== undefined) return endpoint;
      throw new WeftError(
        "ENDPOINT_NOT_FOUND",
        `container ${record.name} was disconnected from network ${network.name} during setup`,
      );
    });
  }

  /** Removes the matching endpoint, if any. Removing the last endpoint also removes the sandbox. */
  detach(container: string, matches: (endpoint: EndpointRecord) => boolean): Promise<void> {
    const { manager, networks } = this.#init;
    return this.#lock.run(container, async () => {
      const record = this.#recordOf(container);
      if (record === undefined) return;
      const endpoints = this.#endpointsOf(record);
      const target = endpoints.find((endpoint) => matches(endpoint.record()));
      if (endpoints.every((endpoint) => endpoint === target))
        await manager.removeContainer(record.id, { force: true }).catch(ignoreNotFound);
      else if (target !== undefined)
        await networks.disconnect(target.networkId, { Container: record.id, Force: true });
    });
  }

  /**
   * Updates an attached container's name, labels and aliases from its engine. On a name collision, appends
   * the short ID to the name. Does nothing if the container has no sandbox.
   */
  describe(
    container: string,
    description: EngineMetadata & Required<Pick<EngineMetadata, "labels">>,
  ): Promise<void> {
    const { manager } = this.#init;
    return this.#lock.run(container, async () => {
      const record = this.#recordOf(container);
      if (record === undefined) return;
      const labels = { ...description.labels, [containerLabel]: container };
      try {
        await manager.describe(record.id, { ...description, labels });
      } catch (error) {
        if (!isWeftError(error, "CONTAINER_EXISTS") && !isWeftError(error, "SANDBOX_EXISTS"))
          return ignoreNotFound(error);
        await manager.describe(record.id, {
          ...description,
          labels,
          name: `${description.name}-${shortId(record.id)}`,
        });
      }
    });
  }

  /** Whether a container has a sandbox. */
  has(container: string): boolean {
    return this.#recordOf(container) !== undefined;
  }

  /** Returns a container's published ports, or undefined if none of its networks can publish ports. */
  portsOf(container: string): readonly PortSpec[] | undefined {
    const { controller, manager } = this.#init;
    const record = this.#recordOf(container);
    const sandbox = record && manager.openSandboxes.get(record.id);
    const canPublish = ({ networkId }: Endpoint) => controller.network(networkId).publishesPorts;
    return sandbox?.endpoints().some(canPublish) ? sandbox.info().ports : undefined;
  }

  #recordOf(container: string): ContainerRecord | undefined {
    for (const record of this.#init.registry.all())
      if (record.config.Labels[containerLabel] === container && record.config.Netns !== "") return record;
    return undefined;
  }

  #endpointsOf({ id }: ContainerRecord): readonly Endpoint[] {
    return this.#init.manager.openSandboxes.get(id)?.endpoints() ?? [];
  }
}

/** Throws INVALID_PORT if an additional network requests ports that aren't already published. */
function rejectLatePorts(published: readonly PortSpec[], ports: readonly PortSpec[]): void {
  const known = new Set(published.map(formatPortSpec));
  const late = ports.map(formatPortSpec).find((port) => !known.has(port));
  if (late !== undefined)
    throw new WeftError(
      "INVALID_PORT",
      `cannot publish port ${late}: ports must be specified on the container's first network`,
    );
}

/** Ignores a missing sandbox, which the user can remove at any time with `weft rm`. */
function ignoreNotFound(error: unknown): void {
  if (!isWeftError(error, "CONTAINER_NOT_FOUND") && !isWeftError(error, "SANDBOX_NOT_FOUND")) throw error;
}
