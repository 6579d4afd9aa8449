import type { Controller } from "../../cnm/index.ts";
import { deepEqual } from "../../core/index.ts";
import type { OverlayFacts, TunnelEnds } from "../../drivers/index.ts";
import type { HostFacts } from "../../facts/index.ts";
import type { Problems } from "./problems.ts";
import { refuseTakenPorts } from "./tunnel-ports.ts";

/** The parts of a node that {@link TunnelKeeper} uses. */
export interface TunnelKeeperInit {
  readonly controller: Pick<Controller, "planHost">;
  readonly overlay: Pick<OverlayFacts, "tunnelEnds">;
  readonly facts: Pick<HostFacts, "udpPortUsers">;
  readonly problems: Problems;
}

/** Keeps what every node needs for the cluster's tunnels, also without a network: their guard and their ports. */
export class TunnelKeeper {
  readonly #init: TunnelKeeperInit;
  /** What the guard was last made from. */
  #guarded: TunnelEnds | undefined;
  /** The address and port for which this host holds the ports. Undefined while another program may have one. */
  #held: string | undefined;

  constructor(init: TunnelKeeperInit) {
    this.#init = init;
  }

  /** Makes the guard match the nodes' records. Never rejects. */
  keepGuard(): Promise<void> {
    const { controller, overlay, problems } = this.#init;
    return problems.attempt("guard of the tunnels", async () => {
      const ends = overlay.tunnelEnds();
      if (deepEqual(ends, this.#guarded)) return;
      this.#guarded = undefined;
      await controller.planHost("guard");
      this.#guarded = ends;
    });
  }

  /** Takes the ports. Looks for other programs with a port until there is none, or once more with `again`. Never rejects. */
  keepPorts({ again = false } = {}): Promise<void> {
    const { controller, overlay, facts, problems } = this.#init;
    return problems.attempt("ports of the tunnels", async () => {
      const ends = overlay.tunnelEnds();
      const wanted = `${ends?.own} ${ends?.port}`;
      if (ends === undefined || (wanted === this.#held && !again)) return;
      this.#held = undefined;
      refuseTakenPorts(facts, ends.port);
      await controller.planHost("ports");
      this.#held = wanted;
    });
  }
}
