import type { TrafficPath } from "./lan.ts";
import type { Contestant } from "./row.ts";

/** A container networking implementation being benchmarked: weft or a third-party one. */
export interface BenchPeer {
  readonly name: string;
  readonly version: string;
  createNetwork(name: string): Promise<PeerNetwork>;
  /** Starts a sandbox or container on `network`. `ports` use Docker syntax: `8000-8099:8000-8099`. */
  startContainer(
    name: string,
    network: Pick<PeerNetwork, "name">,
    ports?: readonly string[],
  ): Promise<PeerSandbox>;
  /** Resolves once all background teardown has finished. */
  settled(): Promise<void>;
  /** Shuts down and removes everything that was created. */
  close(): Promise<void>;
}

/** A bridge network created by the implementation under test. */
export interface PeerNetwork {
  readonly name: string;
  delete(): Promise<void>;
}

/** A Docker container or a weft sandbox. */
export interface PeerSandbox {
  /** Returns the network namespace path. */
  netns(): Promise<string>;
  connect(network: Pick<PeerNetwork, "name">): Promise<PeerConnection>;
  delete(): Promise<void>;
}

/** A sandbox's attachment to a network. */
export interface PeerConnection {
  disconnect(): Promise<void>;
}

/** The host that runs weft or Docker, and how the benchmark client reaches it. */
export interface BenchHost {
  readonly peer: BenchPeer;
  readonly path: TrafficPath;
}

/** The hosts being benchmarked, keyed by table column. */
export type BenchHosts = ReadonlyMap<Contestant, BenchHost>;
