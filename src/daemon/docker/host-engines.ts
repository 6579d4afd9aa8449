import type { Engine, EngineOperations } from "../../api/index.ts";
import { KeyedLock, WeftError } from "../../core/index.ts";
import { DockerEngine, type DockerEngineInit } from "./docker-engine.ts";

const engineKey = "engine";

/** The container engines of this host that use weft's networks. There can be one Docker Engine. */
export class HostEngines implements EngineOperations {
  readonly #init: DockerEngineInit;
  readonly #lock = new KeyedLock();
  #docker: DockerEngine | undefined;

  constructor(init: DockerEngineInit) {
    this.#init = init;
  }

  engines(): readonly Engine[] {
    const engine = this.#init.records.get(engineKey) as Engine | undefined; // addEngine() wrote it
    return engine === undefined ? [] : [engine];
  }

  /** Goes on with the engine that was added before. Failures are logged: weft's own containers do not need Docker. */
  async restore(): Promise<void> {
    const [engine] = this.engines();
    if (engine === undefined) return;
    await this.#start(engine).catch((error: unknown) =>
      this.#init.log.error(
        { component: "docker", err: error },
        "Docker's containers cannot use weft's networks",
      ),
    );
  }

  /** Throws ENGINE if the Engine does not answer, and the errors of {@link DockerEngine.start}; then nothing is added. */
  addEngine(engine: Engine): Promise<void> {
    return this.#lock.run("docker", async () => {
      await this.close();
      try {
        const docker = await this.#start(engine);
        await docker.sync();
        await this.#init.records.transact((transaction) => transaction.put(engineKey, engine));
      } catch (error) {
        await this.close();
        await this.restore();
        throw error;
      }
    });
  }

  /** Throws ENGINE_NOT_FOUND, and ENGINE while containers of Docker use weft's networks. */
  removeEngine(name: string): Promise<void> {
    return this.#lock.run("docker", async () => {
      const engine = this.engines().find(({ Name }) => Name === name);
      if (engine === undefined)
        throw new WeftError(
          "ENGINE_NOT_FOUND",
          `engine ${JSON.stringify(name)} not found: weft engine ls lists them`,
        );
      const docker = this.#docker ?? (await this.#start(engine));
      await docker.removeNetworks();
      await this.close();
      await this.#init.records.transact((transaction) => {
        for (const { key } of [...transaction.range("")]) transaction.delete(key);
      });
    });
  }

  /** Resolves when Docker has all networks of weft. Throws ENGINE. */
  async sync(): Promise<void> {
    await this.#docker?.sync();
  }

  async close(): Promise<void> {
    const docker = this.#docker;
    this.#docker = undefined;
    await docker?.close();
  }

  async #start({ Socket }: Engine): Promise<DockerEngine> {
    const docker = new DockerEngine(this.#init, Socket);
    await docker.start();
    this.#docker = docker;
    return docker;
  }
}
