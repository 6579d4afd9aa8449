// Finds the Docker or Podman containers that write to a volume or directory, whether or not they use weft's
// networks. See docs.docker.com/reference/api/engine for the responses.

import { z } from "zod";
import { programOf, type Writer, type WriterSource, writtenBy } from "../containers/index.ts";
import { imageLabel } from "../core/index.ts";
import type { EngineApi } from "./engine-api.ts";

/** Labels or options, which the engines send as null if there are none. */
export const OptionalMap = z
  .record(z.string(), z.string())
  .nullish()
  .transform((map) => map ?? {});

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

/** An entrypoint or command. Podman 4 may send one string instead of a list. */
export const EngineArgs = z
  .union([z.string(), z.array(z.string())])
  .nullish()
  .transform((args) => [args ?? []].flat());

const EngineMount = z
  .object({ Type: z.string(), Name: z.string().optional(), Source: z.string(), RW: z.boolean() })
  .transform(({ Type, Name, Source, RW }) => ({ Type, Source: Name || Source, ReadOnly: !RW }));
const Running = z.array(z.object({ Id: z.string(), Mounts: z.array(EngineMount).nullish() }));
const Inspected = z.object({
  Name: z.string(),
  Config: z.object({ Image: z.string(), Entrypoint: EngineArgs, Cmd: EngineArgs, Labels: OptionalMap }),
});

/** Lists an engine's writers, including paused and restarting containers. The source throws ENGINE. */
export function engineWriters(connect: () => EngineApi): WriterSource {
  return async (wanted) => {
    const api = connect();
    const running = await api.get("/containers/json", Running);
    const volumes = running.length === 0 ? [] : await api.get("/volumes", EngineVolumes);
    const writers: Writer[] = [];
    for (const { Id, Mounts } of running) {
      const locations = [...(await writtenBy(Mounts ?? [], volumes)).keys()];
      if (!locations.some((one) => wanted.includes(one))) continue;
      // The listing abbreviates the command, and shows an image ID once the tag has moved.
      const container = await api.find(`/containers/${Id}/json`, Inspected);
      if (container === undefined) continue;
      const { Image, Entrypoint, Cmd: Args, Labels: labels } = container.Config;
      const program = programOf({ Image: labels[imageLabel] ?? Image, Rootfs: "", Entrypoint, Args });
      writers.push({ name: container.Name.replace(/^\//, ""), program, labels, locations });
    }
    return writers;
  };
}
