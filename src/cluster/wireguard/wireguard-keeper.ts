import type { Controller } from "../../cnm/index.ts";
import { type Clock, deepEqual, type IpAddress, type Job, type Jobs, KeyedLock } from "../../core/index.ts";
import { probeBlocks, tunnelAddress, type Way, type Wireguard } from "../../drivers/index.ts";
import type { HostFacts } from "../../facts/index.ts";
import { isPortTaken } from "../../kernel/index.ts";
import type { NodeRecords } from "../node/node-records.ts";
import { refuseTakenWireguardPort } from "../node/tunnel-ports.ts";
import { readProbe, writeProbe } from "./ways.ts";
import type { ProbeSocket, WireguardNetwork } from "./wireguard-network.ts";
import type { Peer, WireguardPeers } from "./wireguard-peers.ts";

export interface WireguardKeeperInit {
  readonly records: Pick<NodeRecords, "member">;
  readonly wireguard: WireguardPeers;
  readonly controller: Pick<Controller, "planHost">;
  readonly facts: Pick<HostFacts, "udpPortUsers">;
  readonly network: Pick<WireguardNetwork, "openProbeSocket">;
  readonly clock: Clock;
  readonly jobs: Jobs;
}

/** Interval between probe rounds. */
const roundMs = 1000;

/** Maintains the WireGuard link and probes paths to peers. A no-op in clusters without WireGuard. */
export class WireguardKeeper {
  readonly #init: WireguardKeeperInit;
  readonly #job: Job;
  readonly #rounds: Job;
  readonly #lock = new KeyedLock();
  /** The last applied link configuration. */
  #planned: Wireguard | undefined;
  /** Probe sockets, keyed by local address. */
  readonly #sockets = new Map<IpAddress, ProbeSocket>();
  /** Maps a probe's source address to its peer and path. */
  #senders = new Map<string, { readonly peer: Peer; readonly way: Way }>();

  constructor(init: WireguardKeeperInit) {
    this.#init = init;
    this.#job = init.jobs.add("WireGuard");
    this.#rounds = init.jobs.add("ways of WireGuard", { cause: this.#job });
    init.jobs.signal.addEventListener("abort", () => this.#closeSocketsExcept([]));
  }

  /** The error, if any, from configuring the link. */
  get failure(): unknown {
    return this.#job.failure;
  }

  /** Starts periodic probing. */
  run(): void {
    if (this.#init.records.member?.wireguard === undefined) return;
    void this.#rounds.repeat({ pauseMs: roundMs, longestPauseMs: roundMs }, () => this.#round());
  }

  /** Reconciles the link with the records and selected paths. Never rejects. */
  async keep(): Promise<void> {
    if (this.#init.records.member?.wireguard === undefined) return;
    await this.#lock.run("link", () => this.#job.attempt(() => this.#keepLink()));
  }

  /**
   * Removes the link on a removed or cloned host. A clone has the same key and would hijack the original's
   * traffic. Throws KernelError.
   */
  async giveUp(): Promise<void> {
    if (this.#init.records.member?.wireguard !== undefined) await this.#init.controller.planHost("wireguard");
  }

  async #round(): Promise<void> {
    const { wireguard, clock } = this.#init;
    wireguard.choose();
    await this.keep();
    // Probe after switching paths, so that the peer follows immediately.
    for (const peer of wireguard.all.values())
      for (const way of peer.ways.toProbe(wireguard.relaysTo(peer.node), clock.monotonic()))
        this.#probe(peer, way);
  }

  async #keepLink(): Promise<void> {
    const { wireguard, controller, facts } = this.#init;
    const desired = wireguard.desired();
    if (desired === undefined || deepEqual(desired, this.#planned)) return;
    try {
      await controller.planHost("wireguard");
    } catch (error) {
      const advice = "run weft cluster join --wireguard-port PORT MANAGER";
      if (isPortTaken(error)) refuseTakenWireguardPort(facts, desired.port, advice);
      throw error;
    }
    await this.#listen(desired);
    if (!deepEqual(desired.relays, this.#planned?.relays)) this.#rounds.wake(); // probe the new paths right away
    this.#planned = desired;
  }

  /** Opens a probe socket for each path. */
  async #listen(link: Wireguard): Promise<void> {
    const { wireguard, network, jobs } = this.#init;
    const blocks = [...probeBlocks(link)];
    this.#senders = new Map(
      [...wireguard.all.values()].flatMap((peer) =>
        blocks
          .filter(([way]) => way !== peer.node.number)
          .map(([way, block]) => [tunnelAddress(link.subnet, block, peer.node.number), { peer, way }]),
      ),
    );
    const own = blocks.map(([, block]) => tunnelAddress(link.subnet, block, link.number));
    const hear = (from: string, datagram: Uint8Array) => this.#hear(from, datagram);
    for (const address of own.filter((one) => !this.#sockets.has(one))) {
      this.#sockets.set(address, await network.openProbeSocket(address, hear));
      if (jobs.signal.aborted) break;
    }
    this.#closeSocketsExcept(jobs.signal.aborted ? [] : own);
  }

  #closeSocketsExcept(addresses: readonly IpAddress[]): void {
    for (const [address, socket] of this.#sockets)
      if (!addresses.includes(address) && this.#sockets.delete(address)) socket.close();
  }

  #probe({ node, ways }: Peer, way: Way): void {
    if (this.#planned === undefined) return;
    const { subnet, number } = this.#planned;
    const block = probeBlocks(this.#planned).get(way);
    if (block === undefined) return; // path not configured on the link yet
    const probe = writeProbe(ways.probeFor(way, this.#init.clock.monotonic()));
    this.#sockets
      .get(tunnelAddress(subnet, block, number))
      ?.send(tunnelAddress(subnet, block, node.number), probe);
  }

  /** WireGuard has already verified that `from` belongs to the peer or to this path's relay. */
  #hear(from: string, datagram: Uint8Array): void {
    const sender = this.#senders.get(from);
    if (sender === undefined) return;
    const { peer, way } = sender;
    const former = peer.ways.chosen;
    if (peer.ways.hear(way, readProbe(datagram), this.#init.clock.monotonic())) this.#probe(peer, way);
    if (peer.ways.chosen !== former) void this.keep();
  }
}
