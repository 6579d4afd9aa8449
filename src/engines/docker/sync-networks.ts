import { z } from "zod";
import { addressPart, isWeftError, messageOf, WeftError } from "../../core/index.ts";
import type { Controller, Network } from "../../network/cnm/index.ts";
import type { EngineApi } from "../engine-api.ts";
import { inspectContainer, listContainers } from "../engine-containers.ts";
import { type DockerNetworks, EngineNetwork, networkOption } from "./docker-networks.ts";

/** weft's driver name in Docker. */
export const driverName = "weft";

/** The network that Docker uses to publish ports for containers that have no gateway. */
const gwbridge = "docker_gwbridge";
/** Marks a `docker_gwbridge` network as created by weft. */
const gwbridgeLabel = "weft.created";

export interface SyncDeps {
  readonly controller: Pick<Controller, "networks" | "egressMtu">;
  readonly networks: DockerNetworks;
  readonly api: EngineApi;
}

/**
 * Syncs networks between Docker and weft. A failure on one network doesn't block the others; errors are
 * returned keyed by network name. Throws ENGINE if Docker is unreachable.
 */
export async function syncNetworks({
  controller,
  networks,
  api,
}: SyncDeps): Promise<ReadonlyMap<string, string>> {
  const problems = new Map<string, string>();
  const all = await api.get("/networks", z.array(EngineNetwork));
  const inDocker = all.filter(({ Driver }) => Driver === driverName);

  // Clean up networks removed from Docker while weft was down. Any still in use are recreated below.
  for (const id of networks.completed().filter((id) => !inDocker.some(({ Id }) => Id === id)))
    await networks.remove(id).catch(() => {}); // still in use

  for (const network of inDocker)
    await networks.complete(network).catch((error: unknown) => {
      problems.set(
        network.Name,
        `cannot create a weft network for Docker network ${network.Name}: ${messageOf(error)}`,
      );
    });

  const inWeft = controller.networks();
  const known = new Map<string, string>(); // Docker's names, keyed by weft network ID
  for (const { Id, Name } of inDocker) {
    const id = networks.weftId(Id);
    if (id === undefined) continue;
    // Docker 20.10 creates a network twice if weft repeats a request that was in flight when it crashed.
    const isDuplicate = known.get(id) === Name;
    known.set(id, Name);
    if (!isDuplicate && inWeft.some((network) => network.id === id)) continue;
    const state = isDuplicate ? "is a duplicate" : "was removed from weft";
    await api.delete(`/networks/${Id}`).catch((error: unknown) => {
      problems.set(Name, `network ${Name} ${state} but cannot be removed from Docker: ${reasonOf(error)}`);
    });
  }

  for (const network of inWeft.filter((one) => isForEngines(one) && !known.has(one.id)))
    await createInDocker(api, network).catch((error: unknown) => {
      const { name } = network;
      const reason = all.some(({ Name, Driver }) => Name === name && Driver === "overlay")
        ? `Swarm has a network with that name. Remove the Swarm stacks that use it, and run docker network rm ${name} if it remains`
        : reasonOf(error);
      problems.set(name, `cannot create network ${name} in Docker: ${reason}`);
    });

  if (!all.some(({ Name }) => Name === gwbridge))
    await createGwbridge(api, controller.egressMtu(4)).catch((error: unknown) => {
      problems.set(
        gwbridge,
        `cannot create network ${gwbridge} in Docker (required for published ports): ${reasonOf(error)}`,
      );
    });
  return problems;
}

/** A container's endpoint on a network, as reported by the Docker API. */
export interface DockerNetworkMember {
  readonly container: string;
  readonly name: string;
  readonly endpoint: string;
}

const Members = z.object({
  Containers: z.record(z.string(), z.object({ Name: z.string(), EndpointID: z.string() })),
});

/** Lists Docker containers on weft networks, with one entry per endpoint. Throws ENGINE. */
export async function listMembers(api: EngineApi): Promise<readonly DockerNetworkMember[]> {
  const members: DockerNetworkMember[] = [];
  for (const { Id, Driver } of await api.get("/networks", z.array(EngineNetwork))) {
    const network = Driver === driverName ? await api.find(`/networks/${Id}`, Members) : undefined;
    for (const [container, { Name, EndpointID }] of Object.entries(network?.Containers ?? {}))
      members.push({ container, name: Name, endpoint: EndpointID });
  }
  return members;
}

/**
 * Removes weft's networks from Docker, but not from weft, and returns their names. Throws ENGINE without
 * changing anything if a container uses one of them.
 */
export async function removeNetworks({
  api,
  networks,
}: Omit<SyncDeps, "controller">): Promise<readonly string[]> {
  const users = new Set((await listMembers(api)).map(({ name }) => name));
  if (users.size > 0)
    throw new WeftError(
      "ENGINE",
      `weft networks are in use by Docker containers. Stop ${[...users].join(", ")} first. To stop service tasks, drain this node or leave the cluster`,
    );
  const all = await api.get("/networks", z.array(EngineNetwork));
  const own = all.filter(({ Driver }) => Driver === driverName);
  for (const { Id } of own) {
    await networks.retain(Id);
    await api.delete(`/networks/${Id}`);
  }
  const bridge = all.find(({ Name, Labels }) => Name === gwbridge && Labels?.[gwbridgeLabel] !== undefined);
  // Removal may fail if Swarm mode or another plugin now uses docker_gwbridge.
  const isRemoved =
    bridge !== undefined &&
    (await api.delete(`/networks/${bridge.Id}`).then(
      () => true,
      () => false,
    ));
  return [...own.map(({ Name }) => Name), ...(isRemoved ? [gwbridge] : [])];
}

/** Whether to offer a network to Docker. Predefined ones would clash with Docker's own names. */
function isForEngines(network: Network): boolean {
  const { predefined, configOnly } = network.info();
  return predefined !== true && !configOnly;
}

function reasonOf(error: unknown): string {
  return isWeftError(error) && "reason" in error.details ? String(error.details.reason) : messageOf(error);
}

async function createInDocker(api: EngineApi, network: Network): Promise<void> {
  const { name, id, internal, ipv4, ipv6, pools } = network.info();
  const marks = { [networkOption]: id };
  await api.post("/networks/create", {
    Name: name,
    CheckDuplicate: true,
    Driver: driverName,
    Internal: internal,
    EnableIPv4: ipv4,
    EnableIPv6: ipv6,
    Options: marks,
    Labels: marks,
    IPAM: {
      Driver: driverName,
      Options: marks,
      Config: pools.map(({ pool, gateway }) => ({
        Subnet: pool,
        ...(gateway !== undefined && { Gateway: addressPart(gateway) }),
      })),
    },
  });
  await reconnectStopped(api, name);
}

/**
 * Creates docker_gwbridge up front, because Docker would give it a /16 that may overlap a weft network. This
 * link-local subnet conflicts with neither user networks nor cloud metadata services.
 */
async function createGwbridge(api: EngineApi, uplinkMtu = Infinity): Promise<void> {
  await api.post("/networks/create", {
    Name: gwbridge,
    CheckDuplicate: true,
    Driver: "bridge",
    Labels: { [gwbridgeLabel]: "" },
    Options: {
      "com.docker.network.bridge.name": gwbridge,
      "com.docker.network.bridge.enable_icc": "false",
      "com.docker.network.bridge.enable_ip_masquerade": "true",
      "com.docker.network.driver.mtu": String(Math.min(uplinkMtu, 1500)),
    },
    IPAM: { Config: [{ Subnet: "169.254.64.0/20" }] },
  });
}

/** Reconnects stopped containers to a recreated network. They can't start with the old network ID. */
async function reconnectStopped(api: EngineApi, name: string): Promise<void> {
  const containers = await listContainers(api, ["Id", "State", "Labels", "NetworkSettings"], { all: true });
  const current = await api.get(`/networks/${encodeURIComponent(name)}`, EngineNetwork);
  for (const { Id, State, Labels, NetworkSettings } of containers) {
    if (Labels["com.docker.swarm.task.id"] !== undefined) continue; // it was on a Swarm network with this name
    const previous = NetworkSettings?.Networks[name];
    if (State === "running" || previous === undefined) continue;
    if (["", current.Id].includes(previous.NetworkID)) continue; // never-started containers refer to the network by name
    const inspected = await inspectContainer(api, Id, ["NetworkSettings"]);
    const { Aliases, IPAMConfig, Links, DriverOpts, GwPriority } =
      inspected.NetworkSettings?.Networks[name] ?? {};
    const EndpointConfig = { Aliases, IPAMConfig, Links, DriverOpts, GwPriority };
    await api.post(`/networks/${current.Id}/disconnect`, { Container: Id, Force: true }).catch(() => {}); // stale
    await api.post(`/networks/${current.Id}/connect`, { Container: Id, EndpointConfig });
  }
}
