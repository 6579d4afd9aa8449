import { defaultTimes } from "../../../../src/cluster/manager/node-status.ts";
import { Goodbye, Heartbeat } from "../../../../src/cluster/protocol.ts";
import type { Exchange, MemoryHost } from "../memory-cluster.ts";
import type { Scene } from "./scene.ts";

const { heartbeatTimeout, restartGrace } = defaultTimes;
/** Timing tolerance in ms: managers probe every 500 ms, while the schedule samples every 250 ms. */
const blurMs = 1000;
const never = Number.NEGATIVE_INFINITY;

/** A host's liveness timestamps, in ms since the Unix epoch. */
interface Signs {
  /** When a manager with quorum last received a heartbeat. */
  heard: number;
  /** When it last qualified for the grace period: reachable, and running or gracefully restarting. */
  excused: number;
  /** When the managers were last entitled to mark the host down. */
  lost: number;
  /** The daemon run that announced a restart. Cleared by a heartbeat from a new run. */
  awayRun?: string | undefined;
}

/**
 * Determines when the managers were entitled to mark a host down, using only network and power state. Never
 * consults a manager.
 */
export class Silences {
  readonly #scene: Scene;
  readonly #signs = new Map<MemoryHost, Signs>();
  /** When quorum was last missing, and when a sole manager was last without worker heartbeats. */
  #headless = never;
  #alone = never;
  /** When a manager could last reach any other host. */
  #company = never;

  constructor(scene: Scene) {
    this.#scene = scene;
    scene.cluster.exchanges.subscribe((exchange) => this.#listen(exchange));
    // Invariant checks pause while a daemon stops, but a stopping manager keeps evaluating liveness for a few
    // seconds.
    const keepLooking = () => {
      this.look();
      scene.cluster.time.after(blurMs / 4, keepLooking);
    };
    keepLooking();
  }

  /**
   * Whether a host could have been marked down since `time` (ms since the Unix epoch). Ignores periods when
   * the manager itself was isolated.
   */
  wasLost(host: MemoryHost, time: number): boolean {
    return this.#of(host).lost >= time;
  }

  /** Whether the sole manager has lost contact with all workers at any point since `time`. */
  wasAlone(time: number): boolean {
    return this.#alone >= time;
  }

  /** Samples the current network and host state. */
  look(): void {
    const { cluster, hosts, managers, deciding, now } = this.#scene;
    if (deciding.length === 0) this.#headless = now;
    for (const host of hosts) {
      const signs = this.#of(host);
      const reaches = ({ address }: MemoryHost) => !cluster.isCut(host.address, address);
      if (deciding.every(reaches) && (host.isUp || signs.awayRun !== undefined)) signs.excused = now;
    }
    const workers = hosts.slice(1).map((host) => this.#of(host));
    if (managers.length === 1 && workers.every(({ heard }) => now - heard >= heartbeatTimeout / 2 - blurMs))
      this.#alone = now;
    if (
      deciding.some((one) => hosts.some((host) => host !== one && !cluster.isCut(one.address, host.address)))
    )
      this.#company = now;
    if (now - this.#company > heartbeatTimeout / 2 + blurMs) return;
    for (const host of hosts) if (this.#isLost(host, now)) this.#of(host).lost = now;
  }

  #isLost(host: MemoryHost, now: number): boolean {
    const { heard, excused } = this.#of(host);
    if (now - Math.max(heard, this.#headless) < heartbeatTimeout - blurMs) return false;
    if (now - heard >= restartGrace - blurMs) return true;
    return now - excused >= heartbeatTimeout - blurMs;
  }

  #listen({ caller, manager, operation, body }: Exchange): void {
    const signs = this.#of(caller);
    if (operation === "POST /v1/goodbye") {
      const { Reason, Run } = Goodbye.parse(body);
      signs.awayRun = Reason === "restart" ? Run : undefined;
    }
    if (operation !== "POST /v1/heartbeat" || !this.#scene.deciding.includes(manager)) return;
    signs.heard = this.#scene.now;
    if (signs.awayRun !== undefined && Heartbeat.parse(body).Run !== signs.awayRun) signs.awayRun = undefined;
  }

  #of(host: MemoryHost): Signs {
    const { now } = this.#scene;
    const signs = this.#signs.get(host) ?? { heard: now, excused: now, lost: never };
    this.#signs.set(host, signs);
    return signs;
  }
}
