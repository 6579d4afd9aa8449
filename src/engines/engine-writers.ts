// Finds the Docker or Podman containers that write to a volume or directory, whether or not they use weft's
// networks. See docs.docker.com/reference/api/engine for the responses.

import { z } from "zod";
import { overlapsAny, programOf, type Writer, type WriterSource, writtenBy } from "../containers/index.ts";
import { imageLabel } from "../core/index.ts";
import type { EngineApi } from "./engine-api.ts";
import { findContainer, listContainers, OptionalMap } from "./engine-containers.ts";

/** A volume in Docker's or Podman's API. */
export const EngineVolume = z.object({
  Name: z.string(),
  Driver: z.string(),
  Mountpoint: z.string(),
  Labels: OptionalMap,
  Options: OptionalMap,
});
/** The response to GET /volumes. */
export const EngineVolumes = z
  .object({ Volumes: z.array(EngineVolume).nullish() })
  .transform(({ Volumes }) => Volumes ?? []);

/** Lists an engine's writers, including paused and restarting containers. The source throws ENGINE. */
export function engineWriters(connect: () => EngineApi): WriterSource {
  return async (wanted) => {
    const api = connect();
    const running = await listContainers(api, ["Id", "Mounts"]);
    const volumes = running.length === 0 ? [] : await api.get("/volumes", EngineVolumes);
    const writers: Writer[] = [];
    for (const { Id, Mounts } of running) {
      const mounts = Mounts.map(({ Type, Name, Source, RW }) => ({
        Type,
        Source: Name || Source,
        ReadOnly: !RW,
      }));
      const locations = [...(await writtenBy(mounts, volumes)).keys()];
      if (!locations.some((one) => overlapsAny(one, wanted))) continue;
      // The listing abbreviates the command, and shows an image ID once the tag has moved.
      const container = await findContainer(api, Id, ["Name", "Config"]);
      if (container === undefined) continue;
      const { Image, Entrypoint, Cmd: Args, Labels: labels } = container.Config;
      const program = programOf({ Image: labels[imageLabel] ?? Image, Rootfs: "", Entrypoint, Args });
      writers.push({ name: container.Name, program, labels, locations });
    }
    return writers;
  };
}
