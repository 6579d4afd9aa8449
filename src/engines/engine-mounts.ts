import type { ContainerMounts } from "../containers/index.ts";
import { isWeftError, systemCodeOf } from "../core/index.ts";
import type { EngineApi } from "./engine-api.ts";
import { listContainers } from "./engine-containers.ts";
import { EngineVolumes } from "./engine-writers.ts";

/** Lists the mounts of all of an engine's containers. Returns none if the engine isn't running. Throws ENGINE. */
export async function engineMounts(api: EngineApi): Promise<readonly ContainerMounts[]> {
  const fields = ["Id", "Names", "State", "Labels", "Mounts"] as const;
  const containers = await listContainers(api, fields, { all: true }).catch((error: unknown) => {
    // Most hosts lack an engine. One that runs but doesn't respond may have containers.
    const code = isWeftError(error) && systemCodeOf(error.cause);
    if (code !== "ENOENT" && code !== "ECONNREFUSED") throw error;
    return [];
  });
  const volumes = containers.length === 0 ? [] : await api.get("/volumes", EngineVolumes);
  return containers.map(({ Id, Names, State, Labels, Mounts }) => ({
    name: Names[0] ?? Id,
    engine: api.name === "Docker" ? "docker" : "podman",
    isRunning: ["running", "paused", "restarting"].includes(State),
    labels: Labels,
    mounts: Mounts.filter(({ Type }) => Type === "bind" || Type === "volume").map(
      ({ Type, Name, Source, Destination, RW }) => {
        const volume = Type === "volume" ? Name : undefined;
        // The listing omits the path of an anonymous volume.
        const source = volumes.find((one) => one.Name === volume)?.Mountpoint ?? Source;
        return { source, volume, target: Destination, isReadOnly: !RW };
      },
    ),
  }));
}
