import { z } from "zod";
import type { EngineName } from "../api/index.ts";
import type { Clock } from "../core/index.ts";
import { EngineApi } from "./engine-api.ts";

/** Podman's Docker-compatible API uses the same field. */
const Info = z.object({ DockerRootDir: z.string() });

const defaults = { docker: "/var/lib/docker", podman: "/var/lib/containers/storage" } as const;
/** Short, so that an engine that hangs can't hold up a metrics scrape. */
const timeoutMs = 3000;
/** Podman runs several programs to respond, which is too costly for every scrape. */
const maxAgeMs = 300_000;

/** Finds where Docker and Podman keep their images and volumes. */
export class EngineDataDirs {
  readonly #clock: Clock;
  readonly #known = new Map<string, { readonly dir: string; readonly at: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Never rejects. An engine may be down because its disk is full, so this falls back to the likeliest path. */
  async find(name: EngineName, socket: string): Promise<string> {
    const known = this.#known.get(socket);
    const at = this.#clock.monotonic();
    if (known !== undefined && at - known.at < maxAgeMs) return known.dir;
    const info = await new EngineApi(socket)
      .find("/info", Info, AbortSignal.timeout(timeoutMs))
      .catch(() => undefined); // the engine check reports an unreachable engine
    if (info !== undefined) this.#known.set(socket, { dir: info.DockerRootDir, at });
    return info?.DockerRootDir ?? known?.dir ?? defaults[name];
  }
}
