import type { Controller } from "../../cnm/index.ts";
import { deepEqual, type Job, type Jobs } from "../../core/index.ts";
import type { OverlayFacts, TunnelEnds } from "../../drivers/index.ts";
import type { HostFacts } from "../../facts/index.ts";
import { refuseTakenPorts } from "./tunnel-ports.ts";

/** The parts of a node that {@link TunnelKeeper} uses. */
export interface TunnelKeeperInit {
  readonly controller: Pick<Controller, "planHost">;
  readonly overlay: Pick<OverlayFacts, "tunnelEnds">;
  readonly facts: Pick<HostFacts, "udpPortUsers">;
  readonly jobs: Jobs;
}

/** Keeps what every node needs for the cluster's tunnels, also without a network: their guard and their ports. */
export class TunnelKeeper {
  readonly #init: TunnelKeeperInit;
  readonly #guardJob: Job;
  readonly #portsJob: Job;
  /** What the guard was last made from. */
  #guarded: TunnelEnds | undefined;
  /** The address and port for which this host holds the ports. Undefined while another program may have one. */
  #held: Pick<TunnelEnds, "own" | "port"> | undefined;
  #hasHeld = false;

  constructor(init: TunnelKeeperInit) {
    this.#init = init;
    this.#guardJob = init.jobs.add("guard of the tunnels");
    this.#portsJob = init.jobs.add("ports of the tunnels");
  }

  /** Whether this host has the ports of the tunnels. */
  get hasPorts(): boolean {
    return this.#hasHeld && this.#portsJob.failure === undefined;
  }

  /** Makes the guard match the nodes' records. Never rejects. */
  async keepGuard(): Promise<void> {
    const { controller, overlay } = this.#init;
    await this.#guardJob.attempt(async () => {
      const ends = overlay.tunnelEnds();
      if (deepEqual(ends, this.#guarded)) return;
      this.#guarded = undefined;
      await controller.planHost("guard");
      this.#guarded = ends;
    });
  }

  /** Takes the ports. Looks for other programs with a port until there is none, or once more with `again`. Never rejects. */
  async keepPorts({ again = false } = {}): Promise<void> {
    const { controller, overlay, facts } = this.#init;
    await this.#portsJob.attempt(async () => {
      const ends = overlay.tunnelEnds();
      if (ends === undefined) return;
      const desired = { own: ends.own, port: ends.port };
      if (deepEqual(desired, this.#held) && !again) return;
      this.#held = undefined;
      refuseTakenPorts(facts, ends.port);
      await controller.planHost("ports");
      this.#held = desired;
      this.#hasHeld = true;
    });
  }
}
