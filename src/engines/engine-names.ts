// Attaching a weft network must not change what a working name resolves to. So weft reads the names of a
// container's Compose project and engine networks from the engine, and answers them before any other.
// Forwarding these queries would not be enough: Docker's resolver also knows the other projects on a weft
// network, and it forgets a name as soon as its container stops.

import { composeProjectLabel, type IpAddress, isWeftError, KeyedLock, parseAddress } from "../core/index.ts";
import { awaitsEngineNames, type Controller, needsEngineNames, type Sandbox } from "../network/cnm/index.ts";
import type { EngineApi } from "./engine-api.ts";
import { findContainer, type ListedContainer, listContainers } from "./engine-containers.ts";

const listedFields = ["Id", "Names", "Labels", "NetworkSettings"] as const;
type Listed = Pick<ListedContainer, (typeof listedFields)[number]>;

/** The engines' default networks, which have no service discovery. */
const networksWithoutDns = ["bridge", "podman"];

/** Selects the containers on a network, optionally only those of one Compose project. */
interface Scope {
  readonly network: string;
  readonly project?: string;
}

/** Keeps the names that one engine's containers resolve first up to date. */
export class EngineNames {
  readonly #controller: Pick<Controller, "sandboxes" | "network">;
  readonly #owns: (sandbox: Sandbox) => boolean;
  readonly #lock = new KeyedLock();
  /** Container lists omit aliases, so each container is inspected whenever its list entry changes. */
  #inspected: ReadonlyMap<string, Listed> = new Map();

  /** `owns` selects the engine's containers. */
  constructor(controller: Pick<Controller, "sandboxes" | "network">, owns: (sandbox: Sandbox) => boolean) {
    this.#controller = controller;
    this.#owns = owns;
  }

  /** Reads the names from the engine, unless no container needs them. Throws ENGINE. */
  refresh(api: EngineApi): Promise<void> {
    return this.#lock.run("", async () => {
      const clients = this.#controller
        .sandboxes()
        .filter((one) => this.#owns(one) && (needsEngineNames(one.info()) || one.info().engineNames?.length))
        .map((sandbox) => ({ sandbox, scopes: this.#scopesOf(sandbox) }));
      if (clients.length === 0) return;
      const containers = await this.#containersIn(
        api,
        clients.flatMap(({ scopes }) => scopes),
      );
      for (const { sandbox, scopes } of clients)
        await sandbox
          .update({ engine: { engineNames: namesIn(scopes, containers) } })
          .catch((error: unknown) => {
            if (!isWeftError(error, "SANDBOX_NOT_FOUND")) throw error; // the container may have exited
          });
    });
  }

  /** Releases the DNS queries of the container in `netns`, because its engine's API is unavailable. */
  async skip(netns: string): Promise<void> {
    const sandbox = this.#controller.sandboxes().find((one) => one.info().externalNetns === netns);
    if (sandbox !== undefined && awaitsEngineNames(sandbox.info()))
      await sandbox.update({ engine: { engineNames: [] } });
  }

  /** Returns a container's scopes in order of precedence: its project, then its engine networks. */
  #scopesOf(sandbox: Sandbox): readonly Scope[] {
    const { labels, engineNetworks = [] } = sandbox.info();
    const project = labels?.given[composeProjectLabel];
    const ofEngine = engineNetworks.filter((name) => !networksWithoutDns.includes(name)).sort();
    const ofWeft = sandbox.endpoints().map(({ networkId }) => this.#controller.network(networkId).name);
    return [
      ...(project === undefined ? [] : [...ofEngine, ...ofWeft].map((network) => ({ network, project }))),
      ...ofEngine.map((network) => ({ network })),
    ];
  }

  /** Returns the running and stopped containers in any of the scopes. */
  async #containersIn(api: EngineApi, scopes: readonly Scope[]): Promise<readonly Listed[]> {
    const listed = await listContainers(api, listedFields, { all: true });
    const inspect = async (container: Listed): Promise<[string, Listed]> => {
      const key = JSON.stringify(container);
      const details =
        this.#inspected.get(key) ?? (await findContainer(api, container.Id, ["NetworkSettings"]));
      return [key, { ...container, ...details }];
    };
    const relevant = listed.filter((container) => scopes.some((scope) => endpointIn(scope, container)));
    this.#inspected = new Map(await Promise.all(relevant.map(inspect)));
    return [...this.#inspected.values()];
  }
}

function endpointIn({ network, project }: Scope, { Labels, NetworkSettings }: Listed) {
  if (project !== undefined && Labels[composeProjectLabel] !== project) return undefined;
  return NetworkSettings?.Networks[network];
}

/** Resolves each name in the first scope that has it. A stopped container keeps its names, with no address. */
function namesIn(scopes: readonly Scope[], containers: readonly Listed[]) {
  const found = new Map<string, { readonly scope: Scope; readonly addresses: IpAddress[] }>();
  for (const scope of scopes)
    for (const container of containers) {
      const endpoint = endpointIn(scope, container);
      if (endpoint === undefined) continue;
      const { IPAddress, GlobalIPv6Address, Aliases, DNSNames } = endpoint;
      const addresses = [IPAddress, GlobalIPv6Address].flatMap((text) => (text ? parseAddress(text) : []));
      for (const name of new Set([...container.Names, ...(Aliases ?? []), ...(DNSNames ?? [])])) {
        const entry = found.get(name) ?? { scope, addresses: [] };
        if (entry.scope === scope) entry.addresses.push(...addresses);
        found.set(name, entry);
      }
    }
  return [...found].map(([name, { addresses }]) => ({ name, addresses }));
}
