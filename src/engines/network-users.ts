import { existsSync } from "node:fs";
import { z } from "zod";
import type { ContainerSummary, Engine } from "../api/index.ts";
import { messageOf, runAll, taskLabel } from "../core/index.ts";
import { EngineApi } from "./engine-api.ts";
import { listContainers } from "./engine-containers.ts";

const Networks = z.array(z.object({ Name: z.string(), Driver: z.string() }));

type EngineAddress = Pick<Engine, "Name" | "Socket">;

/**
 * Lists an engine's running and stopped containers that are connected to weft networks. Returns none for
 * Podman if its optional API is disabled. Throws ENGINE.
 */
async function networkUsers(engine: EngineAddress) {
  if (engine.Name === "podman" && !existsSync(engine.Socket)) return [];
  const api = apiOf(engine);
  const own = (await api.get("/networks", Networks)).filter(({ Driver }) => /^weft(-cni)?$/.test(Driver));
  return (await listContainers(api, ["Id", "Names", "Labels", "NetworkSettings"], { all: true }))
    .map(({ Id, Names: [Name = Id], Labels, NetworkSettings }) => ({
      Id,
      Name,
      Labels,
      Networks: own
        .map(({ Name }) => Name)
        .filter((one) => Object.hasOwn(NetworkSettings?.Networks ?? {}, one)),
    }))
    .filter((container) => container.Networks.length > 0);
}

/** Returns a warning for each standalone Docker or Podman container that a purge would disconnect. */
export async function networkLossWarnings(
  engines: readonly EngineAddress[],
  summaries: readonly Pick<ContainerSummary, "Engine" | "Name" | "Labels" | "Networks">[],
): Promise<readonly string[]> {
  const warnings = new Set<string>();
  const containers = [...summaries];
  // Only the engine knows about its stopped containers.
  for (const engine of engines) {
    try {
      for (const user of await networkUsers(engine)) containers.push({ ...user, Engine: engine.Name });
    } catch (error) {
      warnings.add(`cannot list the containers in ${engine.Name}: ${messageOf(error)}`);
    }
  }
  for (const { Engine, Name, Labels, Networks } of containers)
    if (Engine !== undefined && Labels[taskLabel] === undefined)
      warnings.add(`${Engine} container ${Name} will be disconnected from ${Networks.toSorted().join(", ")}`);
  return [...warnings];
}

/** Disconnects an engine's containers from weft networks, so they can still start after a purge. */
export async function disconnectUsers(engine: EngineAddress): Promise<void> {
  const steps = (await networkUsers(engine)).flatMap(({ Id, Networks }) =>
    Networks.map((name) => () => apiOf(engine).post(`/networks/${name}/disconnect`, { Container: Id })),
  );
  await runAll("disconnect containers", steps);
}

function apiOf({ Name, Socket }: EngineAddress): EngineApi {
  return new EngineApi(Socket, Name === "docker" ? "Docker" : "Podman");
}
