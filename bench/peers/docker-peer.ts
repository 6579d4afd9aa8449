import type { DockerEngine } from "../../test/support/peers/docker-engine.ts";
import { Dockerd } from "../../test/support/peers/dockerd.ts";
import type { BenchPeer, PeerNetwork, PeerSandbox } from "./peer.ts";

/** Starts dockerd with its packaged defaults in `netns`, and drives it through the Engine API. */
export async function dockerPeer(netns: string): Promise<BenchPeer> {
  const dockerd = await Dockerd.start(netns);
  try {
    await dockerd.importBusybox();
    return new DockerPeer(dockerd, await dockerd.engine.version());
  } catch (error) {
    await dockerd.stop();
    throw error;
  }
}

class DockerPeer implements BenchPeer {
  readonly name = "dockerd";
  readonly version: string;
  readonly #dockerd: Dockerd;

  constructor(dockerd: Dockerd, version: string) {
    this.#dockerd = dockerd;
    this.version = version;
  }

  get #engine(): DockerEngine {
    return this.#dockerd.engine;
  }

  async createNetwork(name: string): Promise<PeerNetwork> {
    await this.#engine.createNetwork({ name });
    return { name, delete: () => this.#engine.deleteNetwork(name) };
  }

  async startContainer(
    name: string,
    network: Pick<PeerNetwork, "name">,
    ports: readonly string[] = [],
  ): Promise<PeerSandbox> {
    const container = await this.#engine.run({
      name,
      network: network.name,
      ports: Object.fromEntries(ports.flatMap(expandPorts)),
    });
    return {
      netns: () => this.#dockerd.netnsOf(container),
      connect: async ({ name }) => {
        await this.#engine.connect(name, container);
        return { disconnect: () => this.#engine.disconnect(name, container) };
      },
      delete: () => this.#engine.remove(container),
    };
  }

  /** Docker's API calls are synchronous, so there is nothing to wait for. */
  async settled(): Promise<void> {}

  close(): Promise<void> {
    return this.#dockerd.stop();
  }
}

/** Expands a range like `8000-8001:80-81` into single mappings, since the API doesn't take ranges. */
function expandPorts(mapping: string): readonly (readonly [string, string])[] {
  const [host = "", target = ""] = mapping.split(":");
  const [[first, last], [to]] = [range(host), range(target)];
  return Array.from({ length: last - first + 1 }, (_, i) => [`${to + i}/tcp`, String(first + i)] as const);
}

function range(ports: string): readonly [number, number] {
  const [first = Number.NaN, last = first] = ports.split("-").map(Number);
  return [first, last];
}
