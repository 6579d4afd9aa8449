import type { RunningProgram } from "../../test/peers/programs.ts";
import { type LanNamespaces, layNat, layRoute, layWire, type Path } from "./lan.ts";
import type { Host } from "./peer.ts";
import { type BesideRow, type Contestant, Samples } from "./row.ts";
import { requestRate, startServers, streamPort, streamRate, webPort } from "./traffic.ts";

/** The traffic paths to measure for one implementation. */
interface Ways {
  /** Container to container on the same bridge. The kernel baseline uses a veth pair. */
  readonly direct?: Path;
  /** From an external host through a published port. The kernel baseline uses a plain router. */
  readonly published: Path;
}

/** Measures data plane performance for each implementation in turn, after a warm-up round. */
export class Traffic {
  readonly #ways = new Map<Contestant, Ways>();
  readonly #servers: RunningProgram[] = [];

  /** Adds the kernel baselines: the same hops without weft's or Docker's rules. */
  async addKernel(namespaces: LanNamespaces): Promise<void> {
    this.#ways.set("kernel", { direct: layWire(namespaces), published: layRoute(namespaces) });
    this.#ways.set("bare NAT", { published: layNat(namespaces) });
    for (const { path } of [namespaces.right, namespaces.behind])
      this.#servers.push(...(await startServers(path)));
  }

  /** Starts a server and a client container on a new network on this host. */
  async addHost(who: Contestant, { peer, path }: Host): Promise<void> {
    const network = await peer.createNetwork("traffic");
    const ports = [streamPort, webPort].map((port) => `${port}:${port}`);
    const server = await peer.startContainer("traffic-server", network, ports);
    const neighbour = await peer.startContainer("traffic-client", network);
    this.#servers.push(...(await startServers(await server.netns())));
    this.#ways.set(who, {
      direct: { client: await neighbour.netns(), address: await server.address() },
      published: path,
    });
  }

  async streamRows(rounds: number): Promise<readonly BesideRow[]> {
    const direct = new Samples("one TCP stream, container to container on one bridge", "Gbit/s");
    const published = new Samples("one TCP stream, neighbour through a published port", "Gbit/s");
    await this.#byTurns(rounds, direct, (ways) => ways.direct && streamRate(ways.direct));
    await this.#byTurns(rounds, published, (ways) => streamRate(ways.published));
    return [direct.row(), published.row()];
  }

  async requestRows(rounds: number): Promise<readonly BesideRow[]> {
    const requests = new Samples("requests through a published port, 32 connections", "per second");
    const fresh = new Samples("connections through a published port, 32 at a time", "per second");
    await this.#byTurns(rounds, requests, (ways) => requestRate(ways.published, true));
    await this.#byTurns(rounds, fresh, (ways) => requestRate(ways.published, false));
    return [requests.row(), fresh.row()];
  }

  /** Reverses the order after each round to reduce ordering bias. */
  async #byTurns(
    rounds: number,
    samples: Samples,
    measure: (ways: Ways) => Promise<number> | undefined,
  ): Promise<void> {
    const order = [...this.#ways];
    for (let round = 0; round <= rounds; round++) {
      for (const [who, ways] of order) {
        const rate = await measure(ways);
        if (round > 0 && rate !== undefined) samples.add(who, rate);
      }
      order.reverse();
    }
  }

  /** Stops the servers. */
  async close(): Promise<void> {
    await Promise.all(this.#servers.map((server) => server.stop()));
  }
}
