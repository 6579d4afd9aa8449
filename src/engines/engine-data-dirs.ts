import { readdirSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import type { EngineName } from "../api/index.ts";
import { type Clock, ifExists, readOrEmpty, tryParseJson } from "../core/index.ts";
import { EngineApi } from "./engine-api.ts";

/** Podman's Docker-compatible API uses the same field. */
const Info = z.object({ DockerRootDir: z.string() });
const DockerSettings = z.object({ "data-root": z.string().min(1) });

const defaults = { docker: "/var/lib/docker", podman: "/var/lib/containers/storage" } as const;
/** Short, so that an engine that hangs can't hold up a metrics scrape. */
const timeoutMs = 3000;
/** Podman runs several programs to respond, which is too costly for every scrape. */
const maxAgeMs = 300_000;

/** Finds where Docker and Podman keep their images and volumes. */
export class EngineDataDirs {
  readonly #clock: Clock;
  readonly #root: string;
  readonly #known = new Map<string, { readonly dir: string; readonly at: number }>();

  /** `root` is the root of the host's file system. */
  constructor(clock: Clock, root = "/") {
    this.#root = root;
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
    return this.#likeliest(name, socket);
  }

  /**
   * Lists the local volumes of an engine that is down, without their labels and options. Returns undefined if its
   * volume directory is not where it should be. Throws file system errors.
   */
  volumesOnDisk(name: EngineName, socket: string) {
    const dir = join(this.#likeliest(name, socket), "volumes");
    return ifExists(() => readdirSync(dir, { withFileTypes: true }))
      ?.filter((entry) => entry.isDirectory())
      .map(({ name: Name }) => ({
        Name,
        Driver: "local",
        Mountpoint: join(dir, Name, "_data"),
        Labels: {},
        Options: {},
      }));
  }

  #likeliest(name: EngineName, socket: string): string {
    const settings = name === "docker" ? readOrEmpty(join(this.#root, "etc/docker/daemon.json")) : "";
    const configured = DockerSettings.safeParse(tryParseJson(settings)).data?.["data-root"];
    return this.#known.get(socket)?.dir ?? configured ?? join(this.#root, defaults[name]);
  }
}
