import { existsSync } from "node:fs";
import type { Readable } from "node:stream";
import { z } from "zod";
import type { LocalDocker } from "../../containers/images/index.ts";
import { WeftError } from "../../core/index.ts";
import { EngineApi } from "../engine-api.ts";

const InspectedImage = z.object({
  Id: z.string(),
  Created: z.string().catch(""),
  RepoDigests: z.array(z.string()).nullish(),
});

/** Reads images from the local Docker Engine, even if it isn't registered with weft. */
export class DockerImages implements LocalDocker {
  readonly #socket: () => string;

  constructor(socket: () => string) {
    this.#socket = socket;
  }

  async find(name: string) {
    if (!existsSync(this.#socket())) return undefined;
    const request = new EngineApi(this.#socket()).find(`/images/${name}/json`, InspectedImage);
    const image = await request.catch(() => undefined); // a stopped Docker leaves its socket behind
    return (
      image && {
        id: image.Id,
        digests: image.RepoDigests ?? [],
        created: Math.max(Date.parse(image.Created) || 0, 0),
      }
    );
  }

  async save(id: string, signal: AbortSignal): Promise<Readable> {
    const archive = await new EngineApi(this.#socket()).open(`/images/${id}/get`, signal);
    if (archive === undefined)
      throw new WeftError("ENGINE", "the image was removed from Docker before it could be copied");
    return archive;
  }
}
