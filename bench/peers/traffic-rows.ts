import type { RunningProgram } from "../../test/support/peers/programs.ts";
import { type LanNamespaces, setUpNat, setUpRoute, setUpVeth, type TrafficPath } from "./lan.ts";
import type { BenchHost } from "./peer.ts";
import { type ComparisonRow, type Contestant, Samples } from "./row.ts";
import { requestRate, startServers, streamPort, streamRate, webPort } from "./traffic.ts";

/** The traffic paths to measure for one implementation. */
interface Paths {
  /** Container to container on the same bridge. The kernel baseline uses a veth pair. */
  readonly direct?: TrafficPath;
  /** From an external host through a published port. The kernel baseline uses a plain router. */
  readonly published: TrafficPath;
}

/** Measures data plane performance for each implementation in turn, after a warm-up round. */
export class Traffic {
  readonly #paths = new Map<Contestant, Paths>();
  readonly #servers: RunningProgram[] = [];

  /** Adds the baselines: equivalent network paths that are set up without weft or Docker. */
  async addKernel(namespaces: LanNamespaces): Promise<void> {
    this.#paths.set("kernel", { direct: setUpVeth(namespaces), published: setUpRoute(namespaces) });
    this.#paths.set("bare NAT", { published: setUpNat(namespaces) });
    for (const { path } of [namespaces.right, namespaces.behind])
      this.#servers.push(...(await startServers(path)));
  }

  /** Starts a server and a client container on a new network on this host. */
  async addHost(who: Contestant, { peer, path }: BenchHost): Promise<void> {
    const network = await peer.createNetwork("traffic");
    const ports = [streamPort, webPort].map((port) => `${port}:${port}`);
    const server = await peer.startContainer("traffic-server", network, ports);
    const neighbor = await peer.startContainer("traffic-client", network);
    this.#servers.push(...(await startServers(await server.netns())));
    this.#paths.set(who, {
      direct: { client: await neighbor.netns(), address: await server.address() },
      published: path,
    });
  }

  async streamRows(rounds: number): Promise<readonly ComparisonRow[]> {
    const direct = new Samples("one TCP stream, container to container on one bridge", "Gbit/s");
    const published = new Samples("one TCP stream, LAN host to a published port", "Gbit/s");
    await this.#interleave(rounds, direct, (paths) => paths.direct && streamRate(paths.direct));
    await this.#interleave(rounds, published, (paths) => streamRate(paths.published));
    return [direct.row(), published.row()];
  }

  async requestRows(rounds: number): Promise<readonly ComparisonRow[]> {
    const requests = new Samples("requests through a published port, 32 connections", "per second");
    const fresh = new Samples("connections through a published port, 32 at a time", "per second");
    await this.#interleave(rounds, requests, (paths) => requestRate(paths.published, true));
    await this.#interleave(rounds, fresh, (paths) => requestRate(paths.published, false));
    return [requests.row(), fresh.row()];
  }

  /** Reverses the order after each round to reduce ordering bias. */
  async #interleave(
    rounds: number,
    samples: Samples,
    measure: (paths: Paths) => Promise<number> | undefined,
  ): Promise<void> {
    const order = [...this.#paths];
    for (let round = 0; round <= rounds; round++) {
      for (const [who, paths] of order) {
        const rate = await measure(paths);
        if (round > 0 && rate !== undefined) samples.add(who, rate);
      }
      order.reverse();
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.#servers.map((server) => server.stop()));
  }
}
