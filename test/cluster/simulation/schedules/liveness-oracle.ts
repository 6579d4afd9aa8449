import { Heartbeat, ShutdownNotice } from "../../../../src/cluster/protocol.ts";
import { defaultTimes } from "../../../../src/cluster/records/node-status.ts";
import type { MemoryHost, RpcExchange } from "../memory-cluster.ts";
import type { Fixture } from "./fixture.ts";

const { heartbeatTimeout, restartGrace } = defaultTimes;
/** Timing tolerance. Managers probe hosts every 500 ms, and this oracle samples every 250 ms. */
const slackMs = 1000;
const never = Number.NEGATIVE_INFINITY;

/** A host's liveness timestamps, in ms since the Unix epoch. */
interface HostTimes {
  /** When a manager with quorum last received a heartbeat. */
  heartbeat: number;
  /** When the host was last reachable with its daemon either running or restarting gracefully. */
  inGrace: number;
  /** The last time at which it would have been correct to mark the host down. */
  lost: number;
  /** Run ID of the daemon that announced a restart. Cleared when the new daemon sends a heartbeat. */
  stoppedRun?: string | undefined;
}

/**
 * Works out when it would be correct to mark a host down, from the simulated network and power state. This
 * gives an independent check on the managers' decisions.
 */
export class LivenessOracle {
  readonly #fixture: Fixture;
  readonly #times = new Map<MemoryHost, HostTimes>();
  /** When quorum was last lost, and when the sole manager was last cut off from all workers. */
  #noQuorumAt = never;
  #isolatedAt = never;
  /** When a manager could last reach any other host. */
  #connectedAt = never;

  constructor(fixture: Fixture) {
    this.#fixture = fixture;
    fixture.cluster.exchanges.subscribe((exchange) => this.#listen(exchange));
    // Sample on a timer too. Invariant checks pause while a daemon is stopping, but a manager can still mark
    // nodes down during those seconds.
    const poll = () => {
      this.sample();
      fixture.cluster.time.after(slackMs / 4, poll);
    };
    poll();
  }

  /**
   * Whether a host could have been marked down since `time` (ms since the Unix epoch). Ignores periods when
   * the manager itself was isolated.
   */
  wasLost(host: MemoryHost, time: number): boolean {
    return this.#of(host).lost >= time;
  }

  /** Whether the sole manager has lost contact with all workers at any point since `time`. */
  wasIsolated(time: number): boolean {
    return this.#isolatedAt >= time;
  }

  /** Samples the current network and host state. */
  sample(): void {
    const { cluster, hosts, managers, quorate, now } = this.#fixture;
    if (quorate.length === 0) this.#noQuorumAt = now;
    for (const host of hosts) {
      const times = this.#of(host);
      const reaches = ({ address }: MemoryHost) => !cluster.isCut(host.address, address);
      if (quorate.every(reaches) && (host.isUp || times.stoppedRun !== undefined)) times.inGrace = now;
    }
    const workers = hosts.slice(1).map((host) => this.#of(host));
    if (
      managers.length === 1 &&
      workers.every(({ heartbeat }) => now - heartbeat >= heartbeatTimeout / 2 - slackMs)
    )
      this.#isolatedAt = now;
    if (
      quorate.some((one) => hosts.some((host) => host !== one && !cluster.isCut(one.address, host.address)))
    )
      this.#connectedAt = now;
    if (now - this.#connectedAt > heartbeatTimeout / 2 + slackMs) return;
    for (const host of hosts) if (this.#isLost(host, now)) this.#of(host).lost = now;
  }

  #isLost(host: MemoryHost, now: number): boolean {
    const { heartbeat, inGrace } = this.#of(host);
    if (now - Math.max(heartbeat, this.#noQuorumAt) < heartbeatTimeout - slackMs) return false;
    if (now - heartbeat >= restartGrace - slackMs) return true;
    return now - inGrace >= heartbeatTimeout - slackMs;
  }

  #listen({ caller, manager, operation, body }: RpcExchange): void {
    const times = this.#of(caller);
    if (operation === "shutdown-notice") {
      const { Reason, Run } = ShutdownNotice.parse(body);
      times.stoppedRun = Reason === "restart" ? Run : undefined;
    }
    if (operation !== "heartbeat" || !this.#fixture.quorate.includes(manager)) return;
    times.heartbeat = this.#fixture.now;
    if (times.stoppedRun !== undefined && Heartbeat.parse(body).Run !== times.stoppedRun)
      times.stoppedRun = undefined;
  }

  #of(host: MemoryHost): HostTimes {
    const { now } = this.#fixture;
    const times = this.#times.get(host) ?? { heartbeat: now, inGrace: now, lost: never };
    this.#times.set(host, times);
    return times;
  }
}
