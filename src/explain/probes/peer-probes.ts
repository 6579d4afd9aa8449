import { type ClusterNode, etcdPort, type NodeRecord, votersAmong } from "../../cluster/index.ts";
import type { Controller } from "../../cnm/index.ts";
import { type Clock, type Id, type IpAddress, within } from "../../core/index.ts";
import { tunnelPorts } from "../../drivers/index.ts";
import { connectionState, isKernelError, openTcpTo, sys } from "../../kernel/index.ts";
import type { Connection, ProbeResults } from "./probe-results.ts";
import { type Echo, echoPort, ProbeTunnel, type TunnelKind } from "./probe-tunnel.ts";
import type { Channel } from "./records.ts";

/** The parts of a daemon that its probes use. */
export interface ProbeParts {
  readonly node: ClusterNode;
  readonly controller: Pick<Controller, "remotes">;
  readonly hostNetns: string;
  readonly clock: Clock;
}

/** A probe is sent so many times until one is answered. The times are in ms: between two copies, and after the last one. */
const tries = { count: 5, everyMs: 150, lastMs: 400 } as const;
/** How long a connection is left alone before it is looked at again, in ms. */
const lookEveryMs = 10;

/** Sends this node's probes, and answers those of the others. */
export class PeerProbes {
  readonly #parts: ProbeParts;
  readonly #tunnel: ProbeTunnel;
  readonly #onHeard: (peer: Id, echo: Echo) => void;
  /** What waits for each echo, by its number. */
  readonly #waiting = new Map<number, () => void>();
  /** When a request of each peer last came through each tunnel, in ms of the monotonic clock. */
  readonly #heard = new Map<string, number>();
  #echoes = 0;
  #isClosed = false;

  /** Throws KernelError. */
  constructor(parts: ProbeParts, own: NodeRecord, dataPort: number, onHeard: (peer: Id, echo: Echo) => void) {
    this.#parts = parts;
    this.#onHeard = onHeard;
    this.#tunnel = new ProbeTunnel(own, tunnelPorts(dataPort), (...echo) => this.#take(...echo));
  }

  /** Probes each channel to a peer. `lacksManager` tells the peer that its manager was not reached. Throws KernelError. */
  async probe(peer: NodeRecord, lacksManager: boolean): Promise<ProbeResults> {
    const { node, controller, hostNetns } = this.#parts;
    const { fabric, encrypted } = node.records;
    const sharesEncryption = [...encrypted].some((id) =>
      controller.remotes(id).some((remote) => remote.node === peer.id),
    );
    const ping = async () => ((await node.gossip?.ping(peer)) ? ("answered" as const) : undefined);
    const [echo, encryptedEcho, gossipPing, gossipTcp, manager, etcd, tunnelTcp] = await Promise.all([
      this.#echo(peer, "clear", lacksManager),
      sharesEncryption ? this.#echo(peer, "encrypted", lacksManager) : undefined,
      this.#untilAnswered(ping),
      this.#connect(hostNetns, peer.address, fabric?.gossipPort ?? 0),
      this.#connectToManager(peer),
      this.#connectToEtcd(peer),
      this.#connect(this.#tunnel.netns, this.#tunnel.addressOf(peer, "clear"), echoPort),
    ]);
    // The first echo had to wait while both daemons were busy with the other probes.
    const again = echo === "silent" ? echo : await this.#echo(peer, "clear", lacksManager);
    return {
      echo: again === "silent" ? echo : Math.min(Number(echo), again),
      encryptedEcho,
      gossipPing,
      gossipTcp,
      manager,
      etcd,
      tunnelTcp,
      isAlive: node.isAlive(peer.id),
    };
  }

  /** Returns when something of a peer last came by a channel of datagrams, in ms of the monotonic clock. */
  lastHeard(peer: NodeRecord, channel: Channel): number | undefined {
    if (channel === "gossip UDP") return this.#parts.node.gossip?.lastPacketFrom(peer.address);
    return channel === "tunnel" || channel === "ESP" ? this.#heard.get(`${peer.id} ${channel}`) : undefined;
  }

  /** Probes that are under way send nothing more, and end as silent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#tunnel.close();
  }

  #take(echo: Echo, number: number, kind: TunnelKind): void {
    const { node, clock } = this.#parts;
    if (!echo.isRequest) this.#waiting.get(echo.number)?.();
    const peer = echo.isRequest ? node.records.nodes.find((one) => one.number === number) : undefined;
    if (peer === undefined) return;
    this.#heard.set(`${peer.id} ${kind === "clear" ? "tunnel" : "ESP"}`, clock.monotonic());
    try {
      this.#tunnel.send(peer, kind, { ...echo, isRequest: false });
    } catch (error) {
      if (!isKernelError(error)) throw error; // this node's own probes report it
    }
    this.#onHeard(peer.id, echo);
  }

  #echo(peer: NodeRecord, kind: TunnelKind, lacksManager: boolean): Promise<number | "silent"> {
    const { clock } = this.#parts;
    return this.#untilAnswered((signal) => {
      const [number, sent] = [this.#echoes++ >>> 0, clock.monotonic()];
      signal.addEventListener("abort", () => this.#waiting.delete(number));
      this.#tunnel.send(peer, kind, { isRequest: true, lacksManager, number });
      return new Promise<number>((resolve) =>
        this.#waiting.set(number, () => resolve(clock.monotonic() - sent)),
      );
    });
  }

  /** A node may reach the only manager by the address at which it has joined, and by no other. */
  async #connectToManager(peer: NodeRecord): Promise<Connection | undefined> {
    const { node, hostNetns } = this.#parts;
    const { nodes, joined } = node.records;
    const voters = votersAmong(nodes);
    if (!voters.some(({ id }) => id === peer.id)) return undefined;
    const result = await this.#connect(hostNetns, peer.address, joined.manager.port);
    return voters.length === 1 &&
      joined.manager.host !== peer.address &&
      result === "silent" &&
      node.isFollowing
      ? undefined
      : result;
  }

  /** etcd logs each such connection, so only a manager without a quorum tries it. */
  async #connectToEtcd({ address, membership }: NodeRecord): Promise<Connection | undefined> {
    const { node, hostNetns } = this.#parts;
    if (membership?.state !== "voter" || !node.isOneOfManagers || node.hasQuorum) return undefined;
    return this.#connect(hostNetns, address, etcdPort(node.records.joined.manager.port));
  }

  #connect(netns: string, address: IpAddress, port: number): Promise<Connection> {
    const { clock } = this.#parts;
    return this.#untilAnswered(async (signal) => {
      let fd: number | undefined;
      try {
        fd = openTcpTo(netns, { address, port });
        for (; !signal.aborted; await clock.sleep(lookEveryMs)) {
          const state = connectionState(fd);
          if (state === "connected" || state === "closed") return "accepted";
          if (state !== "pending") return state === "ECONNREFUSED" ? "refused" : undefined;
        }
      } catch (error) {
        if (!isKernelError(error) || error.call !== "connect") throw error; // no route leads there
      } finally {
        if (fd !== undefined) sys.close(fd);
      }
      return undefined;
    });
  }

  /** Returns the first answer to some copies of a probe. A copy that has failed resolves with undefined. */
  async #untilAnswered<T>(send: (signal: AbortSignal) => Promise<T | undefined>): Promise<T | "silent"> {
    const done = new AbortController();
    const answers: Promise<T>[] = [];
    try {
      for (let count = 1; count <= tries.count && !this.#isClosed; count++) {
        answers.push(send(done.signal).then((answer) => answer ?? new Promise<T>(() => {})));
        const answer = await within(
          this.#parts.clock,
          count < tries.count ? tries.everyMs : tries.lastMs,
          Promise.race(answers),
        );
        if (answer !== undefined) return answer;
      }
      return "silent";
    } finally {
      done.abort();
    }
  }
}
